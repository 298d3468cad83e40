package storage

import (
	"fmt"
	"sync/atomic"
)

// dirSyncs serializes the syncs of the segment directory, for the same reason as Segment.syncMu. Callers that wait together
// share one sync.
type dirSyncs struct {
	mu chanMutex
	// started counts the syncs. It is written with mu held.
	started atomic.Uint64
}

// syncSegmentDir makes the directory entries of all existing segment files durable.
func (s *Store) syncSegmentDir() error {
	d := &s.dirSyncs
	before := d.started.Load()
	d.mu.lock()
	defer d.mu.unlock()
	if s.broken.Load() {
		return errBroken
	}
	if d.started.Load() > before {
		return nil // a sync started after this call, and succeeded
	}
	d.started.Add(1)
	if err := asSyncError(s.segDir.Sync()); err != nil {
		s.broken.Store(true)
		return fmt.Errorf("%s: %w", segmentDir, err)
	}
	return nil
}

// syncDirEntry makes the directory entry of g's file durable, creating the file if it does not exist.
func (s *Store) syncDirEntry(g *Segment) error {
	if g.syncedDir.Load() {
		return nil
	}
	if _, err := s.handles.get(g); err != nil {
		return err
	}
	defer s.handles.put(g)
	if err := s.syncSegmentDir(); err != nil {
		return err
	}
	g.syncedDir.Store(true)
	return nil
}
