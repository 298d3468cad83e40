package storage

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// removeInterval is the time between attempts to remove a file.
	removeInterval = time.Second
	// markerSuffix turns the path of a segment's file into the path of its deletion marker.
	markerSuffix = ".deleted"
)

// remover removes the files of deleted segments and obsolete journal files. A removal can fail for a long time:
// Windows rejects it while a reader or a virus scanner has the file open. No data depends on the file, so the store
// keeps running and the remover retries.
//
// A pending removal must survive a restart, but absence from the manifest is no reason to remove a segment's file
// (I17). Before a checkpoint discards the journal entry of the deletion, it therefore creates an empty marker beside
// each file that remains. The marker is removed once the file's removal is durable. A journal file needs no marker,
// because every start removes the unlisted ones.
type remover struct {
	s     *Store
	wake  chan struct{}
	ended chan struct{}

	// mu is held during a removal, so that a checkpoint finds each file either removed or pending.
	mu chanMutex
	// pending maps the path of each remaining file, relative to the data directory, to whether it has a marker.
	pending map[string]bool
}

func newRemover(s *Store) *remover {
	return &remover{s: s, wake: make(chan struct{}, 1), ended: make(chan struct{}), mu: make(chanMutex, 1), pending: map[string]bool{}}
}

// remove removes files now if it can, and otherwise later.
func (r *remover) remove(paths ...string) {
	r.mu.lock()
	defer r.mu.unlock()
	r.removeLocked(paths...)
}

func (r *remover) removeLocked(paths ...string) {
	for _, path := range paths {
		err := r.unlink(path)
		if err == nil {
			continue
		}
		if len(r.pending) == 0 {
			r.s.cfg.Log.Warn("cannot remove an obsolete file yet; retrying in the background", "file", path, "err", err)
		}
		r.postpone(path, r.pending[path])
	}
}

func (r *remover) postpone(path string, marked bool) {
	r.pending[path] = marked
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *remover) unlink(path string) error {
	if err := r.s.fs.Remove(r.s.path(path)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// resume continues the removals that an earlier process marked. It runs during recovery, before any other goroutine
// uses the remover. A file of a live segment only loses its marker; a repair of the journal can revive a segment.
func (r *remover) resume(live map[uint64]*recoveredSegment) error {
	names, err := r.s.fs.List(r.s.path(segmentDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("list %s: %w", segmentDir, err)
	}
	marked := markedFiles(names)
	for _, g := range live {
		if marked[g.path] {
			delete(marked, g.path)
			_ = r.unlink(g.path + markerSuffix) // the next start tries again
		}
	}
	for path := range marked {
		r.postpone(path, true)
	}
	return r.retry()
}

// markedFiles returns the paths of the files that have a deletion marker, given the names in the segment directory.
func markedFiles(names []string) map[string]bool {
	marked := map[string]bool{}
	for _, name := range names {
		if file, ok := strings.CutSuffix(name, markerSuffix); ok {
			marked[segmentDir+"/"+file] = true
		}
	}
	return marked
}

// writeMarkers creates the missing markers. The caller must sync the segment directory before it writes a manifest.
func (r *remover) writeMarkers() error {
	r.mu.lock()
	defer r.mu.unlock()
	for _, path := range slices.Sorted(maps.Keys(r.pending)) {
		if r.pending[path] || !strings.HasPrefix(path, segmentDir) {
			continue
		}
		f, err := r.s.fs.OpenReadWrite(r.s.path(path+markerSuffix), vfs.WriteCategoryUnspecified)
		if err != nil {
			return fmt.Errorf("mark %s as deleted: %w", path, err)
		}
		_ = f.Close() // nothing was written
		r.pending[path] = true
	}
	return nil
}

// remaining returns the sorted paths of the pending removals.
func (r *remover) remaining() []string {
	r.mu.lock()
	defer r.mu.unlock()
	return slices.Sorted(maps.Keys(r.pending))
}

// retry tries each pending removal once. It returns an error only for a failed sync, which is fatal to the store.
func (r *remover) retry() error {
	removed := slices.DeleteFunc(r.remaining(), func(path string) bool { return r.unlink(path) != nil })
	if len(removed) == 0 || r.s.broken.Load() {
		return nil
	}
	err := syncDir(r.s.fs, r.s.path(segmentDir))
	if isSyncError(err) {
		return fmt.Errorf("%s: %w", segmentDir, err)
	}
	if err == nil {
		for _, path := range removed {
			r.finish(path)
		}
	}
	return nil
}

// finish removes the marker of a file whose removal is durable.
func (r *remover) finish(path string) {
	r.mu.lock()
	defer r.mu.unlock()
	if !r.pending[path] || r.unlink(path+markerSuffix) == nil {
		delete(r.pending, path)
	}
}

// run retries pending removals until the store closes or fails. It has no timer while there are none.
func (r *remover) run() {
	defer close(r.ended)
	for {
		wake, due := r.wake, (<-chan time.Time)(nil)
		if len(r.remaining()) > 0 {
			wake, due = nil, time.After(removeInterval)
		}
		select {
		case <-r.s.closeRequested:
			return
		case <-r.s.failed:
			return
		case <-wake:
		case <-due:
			if err := r.retry(); err != nil {
				r.s.fail(err)
			}
		}
	}
}
