package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/syserr"
)

// checkpointRequest asks for a checkpoint of the journal. Each use of a journal file has an increasing
// generation number, and the "through" field is the last generation to cover. seq is the sequence number of the
// first group commit after that generation.
type checkpointRequest struct {
	through uint64
	seq     uint64
}

// checkpointer runs checkpoints in the background so that journal files can be reused.
//
// The writer requests a checkpoint when it moves to a new journal file, or to every second one if many segments are busy. A
// checkpoint has three steps, and their order matters:
//
//  1. Sync every segment file that has unsynced data from the requested generations.
//  2. Write a manifest that records the synced length of each segment and the first round to replay.
//  3. Return the journal files of those generations to the free list.
//
// A crash before step 2 completes leaves the old manifest and all the rounds that it needs. The syncs are paced
// so that they leave disk time for commit rounds. A checkpoint that runs out of space, file descriptors or
// memory, or finds the manifest busy, is retried; any other error stops the store.
type checkpointer struct {
	s     *Store
	files *journalFiles
	mu    sync.Mutex
	want  checkpointRequest
	// running is set while a checkpoint is in progress. Its request can no longer be withdrawn.
	running bool
	// reached is the generation number of the newest journal file that a completed checkpoint has covered.
	reached uint64
	wake    chan struct{}
	stop    chan struct{}
	ended   chan struct{}
	failed  chan struct{}
	err     error
	// starved receives the cause each time a checkpoint fails for lack of a resource.
	starved chan error
}

func newCheckpointer(s *Store, files *journalFiles) *checkpointer {
	return &checkpointer{
		s: s, files: files, wake: make(chan struct{}, 1),
		stop: make(chan struct{}), ended: make(chan struct{}), failed: make(chan struct{}), starved: make(chan error, 1),
	}
}

func (c *checkpointer) request(r checkpointRequest) {
	c.mu.Lock()
	c.want = r
	c.mu.Unlock()
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *checkpointer) run() {
	defer close(c.ended)
	for {
		select {
		case <-c.stop:
			return
		case <-c.wake:
		}
		c.mu.Lock()
		r := c.want
		c.running = true
		c.mu.Unlock()
		err := c.checkpoint(r)
		c.mu.Lock()
		c.running = false
		if err == nil {
			c.reached = r.through
		}
		c.mu.Unlock()
		if isTransient(err) {
			// The checkpoint ran out of disk space, file descriptors or memory. Retry it later; until then the
			// data is safe in the journal.
			if syserr.IsNoSpace(err) {
				c.s.cfg.Observer.Limit("disk_full")
			}
			select {
			case c.starved <- fmt.Errorf("%w: %w", errStarved, err):
			default:
			}
			c.retry()
			continue
		}
		select {
		case <-c.starved: // discard a stale error
		default:
		}
		if err != nil {
			c.err = err
			c.s.fail(err)
			close(c.failed)
			return
		}
	}
}

// withdraw replaces the pending checkpoint request with one that excludes the current journal file, because the
// writer will keep appending to that file. It returns false if the checkpoint is running or has completed.
func (c *checkpointer) withdraw(instead checkpointRequest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running || c.reached > instead.through {
		return false
	}
	c.want = instead
	return true
}

// retry waits for spaceInterval and then schedules the failed checkpoint again.
func (c *checkpointer) retry() {
	t := time.NewTimer(spaceInterval)
	defer t.Stop()
	select {
	case <-t.C:
	case <-c.stop:
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *checkpointer) checkpoint(r checkpointRequest) error {
	err := c.s.checkpointSegments(r.through, c.pace)
	if errors.Is(err, errStopped) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := c.s.writeManifest(r); err != nil {
		return err
	}
	c.files.releaseThrough(r.through)
	c.s.restoreBallast()
	return nil
}

// checkpointAll runs the store's final checkpoint, without the usual pauses between file syncs. The writer must
// have stopped.
func (c *checkpointer) checkpointAll(r checkpointRequest) error {
	rest := func(time.Duration) bool { return true }
	if err := c.s.checkpointSegments(r.through, rest); err != nil {
		return err
	}
	return c.s.writeManifest(r)
}

// errStopped aborts a checkpoint when the store is closing.
var errStopped = errors.New("the store is closing")

// checkpointSegments syncs the segment files that have unsynced data from the given journal generation or an
// earlier one.
func (s *Store) checkpointSegments(through uint64, rest func(took time.Duration) bool) error {
	dirty := s.dirtySegments(through)
	if !s.manyFiles(len(dirty)) {
		return s.syncSegments(dirty, rest)
	}
	for group := range slices.Chunk(dirty, s.cfg.SyncWorkers*filesPerWorker) {
		if err := startWriteback(group); err != nil {
			return err
		}
		if err := s.syncSegments(group, rest); err != nil {
			return err
		}
	}
	return nil
}

// filesPerWorker times Config.SyncWorkers is the number of files whose writeback a checkpoint starts together.
const filesPerWorker = 8

// manyFiles reports whether a checkpoint of n files is dominated by the number of its syncs, and not by their bytes.
func (s *Store) manyFiles(n int) bool { return n > s.cfg.SyncWorkers*filesPerWorker }

// postponesCheckpoint reports whether the journal file that has just filled up should share a checkpoint with the next one. That
// halves the syncs of a store with many busy segments. The checkpoint then still has two files' time to complete, provided that
// there is space for the journal to grow.
func (s *Store) postponesCheckpoint(generation uint64) bool {
	return s.files.unused() >= 3 && s.ballast.complete.Load() && s.manyFiles(len(s.dirtySegments(generation)))
}

// syncIdle syncs some idle, dirty segment files so that they can be closed.
func (s *Store) syncIdle() error {
	return s.syncSegments(s.handles.dirtyIdle(), func(time.Duration) bool { return true })
}

// syncSegments syncs the files of the given segments concurrently. After each sync it calls the pacing
// callback, which may sleep, and returns false to abort with errStopped.
func (s *Store) syncSegments(dirty []*Segment, rest func(took time.Duration) bool) error {
	workers, ctx := errgroup.WithContext(context.Background())
	workers.SetLimit(s.cfg.SyncWorkers)
	for _, g := range dirty {
		workers.Go(func() error {
			if ctx.Err() != nil {
				return nil // another worker failed
			}
			began := time.Now()
			if err := s.checkpointSegment(g, SyncCheckpoint); err != nil {
				return err
			}
			if !rest(time.Since(began)) {
				return errStopped
			}
			return nil
		})
	}
	return workers.Wait()
}

// pace pauses a checkpoint between file syncs, to leave disk time for appends. It sleeps for as long as the
// last sync took, up to 20 ms, unless the writer is about to run out of journal files. It returns false if the
// store closes during the sleep.
func (c *checkpointer) pace(took time.Duration) bool {
	if c.files.scarce() {
		return true
	}
	t := time.NewTimer(min(took, 20*time.Millisecond))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.stop:
		return false
	}
}

// dirtySegments returns, in creation order, the segments whose files have unsynced data from the journal file
// with the given generation number or an older one.
func (s *Store) dirtySegments(through uint64) []*Segment {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var dirty []*Segment
	for _, g := range s.segments {
		if g.isDirtyThrough(through) {
			dirty = append(dirty, g)
		}
	}
	slices.SortFunc(dirty, byCreation)
	return dirty
}

func byCreation(a, b *Segment) int { return cmp.Compare(a.instance, b.instance) }

// isDirtyThrough reports whether the segment's file has unsynced data from the given journal generation or an
// earlier one. Data counts as unsynced until the sync has finished.
func (g *Segment) isDirtyThrough(through uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, from := range []uint64{g.dirtyFrom.Load(), g.syncingFrom} {
		if from != 0 && from <= through {
			return true
		}
	}
	return false
}

// checkpointSegment syncs the file of segment g and records how much of it is now durable without the journal.
// If a sync of the file is in progress, it waits for that sync and then syncs again.
func (s *Store) checkpointSegment(g *Segment, kind SyncKind) error {
	f, err := s.handles.get(g) // keep the file open from here on, or the cache could close it once it is marked clean
	if errors.Is(err, errSegmentRemoved) {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.handles.put(g)
	g.syncMu.lock()
	err = s.checkpointFile(g, f, kind)
	g.syncMu.unlock()
	if err != nil {
		return fmt.Errorf("segment %v: %w", g.meta.ID, err)
	}
	g.saveIndex()
	return nil
}

// checkpointFile implements checkpointSegment for the open file f. The caller must hold g.syncMu.
func (s *Store) checkpointFile(g *Segment, f *segmentFile, kind SyncKind) error {
	var snap checkpointed
	var cuts uint64
	err := s.behind.flush(f, func() { // the file now has every published batch
		g.mu.Lock()
		defer g.mu.Unlock()
		snap, cuts = checkpointed{g.durable, g.sealed}, g.truncations
		g.syncingFrom = g.dirtyFrom.Swap(0)
	})
	if err != nil {
		return err
	}
	if err := s.syncFile(f, kind); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.syncingFrom = 0
	if g.truncations == cuts && (snap.sealed || snap.tip.length > g.checkpointed.tip.length) {
		g.checkpointed = snap
	}
	return nil
}

// chanMutex is a mutex built on a channel of capacity one. Unlike sync.Mutex, it can be held across a sync that
// sleeps on a test's fake clock.
type chanMutex chan struct{}

func (t chanMutex) lock()   { t <- struct{}{} }
func (t chanMutex) unlock() { <-t }

// tryLock acquires the mutex if it is free and reports whether it did.
func (t chanMutex) tryLock() bool {
	select {
	case t <- struct{}{}:
		return true
	default:
		return false
	}
}

// syncSegment syncs f, the file of g, while holding g.syncMu.
func (s *Store) syncSegment(g *Segment, f vfs.File, kind SyncKind) error {
	g.syncMu.lock()
	defer g.syncMu.unlock()
	return s.syncFile(f, kind)
}

// syncFile syncs a segment file. The caller must hold the segment's syncMu. Once any write or sync of the store
// has failed, it returns errBroken, because a later sync could succeed although the kernel has dropped the data
// (D5).
func (s *Store) syncFile(f vfs.File, kind SyncKind) error {
	if s.broken.Load() {
		return errBroken
	}
	began := time.Now()
	if err := f.SyncData(); err != nil {
		s.broken.Store(true)
		return asSyncError(err)
	}
	s.cfg.Observer.Synced(kind, time.Since(began))
	return nil
}

// writeManifest completes a checkpoint by writing a new manifest. Recovery then no longer replays the journal
// files that the checkpoint covers.
func (s *Store) writeManifest(r checkpointRequest) error {
	s.manifestMu.Lock()
	defer s.manifestMu.Unlock()
	err := s.writeManifestLocked(r)
	if err == nil {
		s.lastCheckpoint = r
		s.wipes.checkpointed.Store(r.through)
	}
	return err
}

// rewriteManifest rewrites the manifest of the last checkpoint with the current list of journal files. A
// journal file is listed before its first use so that recovery can detect its loss.
func (s *Store) rewriteManifest() (last checkpointRequest, err error) {
	s.manifestMu.Lock()
	defer s.manifestMu.Unlock()
	return s.lastCheckpoint, s.writeManifestLocked(s.lastCheckpoint)
}

// writeManifestLocked writes a manifest of the current segments for checkpoint r. The caller must hold
// manifestMu.
func (s *Store) writeManifestLocked(r checkpointRequest) error {
	if s.broken.Load() {
		return errBroken
	}
	m := manifest{generation: r.through + 1, seq: r.seq, journal: s.files.listed()}
	s.mu.RLock()
	m.nextInstance = s.nextInstance
	for _, g := range s.segments {
		g.mu.Lock()
		m.segments = append(m.segments, manifestSegment{
			instance: g.instance, meta: g.meta, tip: g.checkpointed.tip, sealed: g.checkpointed.sealed, lost: g.lost,
		})
		g.mu.Unlock()
	}
	s.mu.RUnlock()
	if err := s.withBallast(s.remover.writeMarkers); err != nil {
		return err
	}
	// Sync the directory after listing the segments, so that every file the manifest relies on has a durable
	// directory entry.
	if err := s.syncSegmentDir(); err != nil {
		return err
	}
	slices.SortFunc(m.segments, func(a, b manifestSegment) int { return cmp.Compare(a.instance, b.instance) })
	return s.storeManifest(&m)
}

// storeManifest writes a manifest to disk.
func (s *Store) storeManifest(m *manifest) error {
	b := m.encode(s.id)
	return s.withBallast(func() error { return writeFile(s.fs, s.dir, manifestFile, b) })
}

// withBallast calls write. If the disk is full, it frees the store's reserved space and retries. It tries the
// reserve file first, because concurrent appends can take some of the freed space.
func (s *Store) withBallast(write func() error) error {
	err := s.withReserve(write)
	if syserr.IsNoSpace(err) && !isSyncError(err) && s.ballast.release() {
		err = write()
		s.restoreBallast()
	}
	return err
}

// restoreBallast reserves the emergency disk space again, by growing the ballast file back to its target size.
// It logs any failure.
func (s *Store) restoreBallast() {
	if err := s.ballast.restore(); err != nil {
		s.cfg.Log.Warn("cannot reserve disk space", "err", err)
	}
}

// makeSpare creates the next journal file in the background, before the writer needs it.
func (s *Store) makeSpare() {
	if !s.files.wantsSpare() {
		return
	}
	s.background.Go(func() {
		defer s.files.spareMade()
		if s.broken.Load() {
			return
		}
		if covered, err := s.ballast.resize(s.files.capacity() + s.cfg.JournalFileBytes); !covered {
			s.cfg.Log.Debug("cannot grow the journal: not enough disk space to reserve", "err", err)
			return
		}
		jf, err := s.files.makeFile(s.cfg.JournalFileBytes)
		if err == nil {
			var last checkpointRequest
			if last, err = s.rewriteManifest(); isTransient(err) {
				s.files.releaseLater(jf, last)
			}
		}
		switch {
		case err == nil:
			s.files.release(jf)
		case isSyncError(err) || errors.Is(err, errBroken):
			s.fail(err)
		case errors.Is(err, os.ErrClosed):
		default:
			s.cfg.Log.Warn("cannot create a spare journal file", "err", err)
		}
	})
}

// scarce reports whether so few journal files are free that the writer may soon have to wait for one.
func (j *journalFiles) scarce() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.free) < 2
}
