package storage

import (
	"errors"
	"sync"
	"time"
)

// maxIntervalDelay is how long an interval sync may be outstanding before appends to segments with an interval wait for a
// sync of their own. It bounds the acknowledged data that a power failure can lose on a disk that hangs or cannot keep up.
const maxIntervalDelay = time.Second

// intervalSyncer syncs the segments that acknowledge appends without a sync, one Durability.Interval after their first
// unsynced write. It runs beside the writer, on at most Config.SyncWorkers files at a time, so that no group commit waits
// for it.
type intervalSyncer struct {
	s     *Store
	slots chan struct{}
	// due holds the syncs that are waiting for a slot or running.
	due     pendingSet
	running sync.WaitGroup

	mu sync.Mutex
	// timers has an entry for each segment whose next sync has not started yet. It is nil after stop.
	timers map[*Segment]*time.Timer
}

func newIntervalSyncer(s *Store) *intervalSyncer {
	return &intervalSyncer{s: s, slots: make(chan struct{}, s.cfg.SyncWorkers), timers: map[*Segment]*time.Timer{}}
}

// schedule arranges for a sync of the batches that g has published.
func (x *intervalSyncer) schedule(g *Segment) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.timers == nil || x.timers[g] != nil {
		return
	}
	x.running.Add(1)
	x.timers[g] = time.AfterFunc(g.meta.Durability.Interval, func() {
		defer x.running.Done()
		x.sync(g)
	})
}

// cancel withdraws the next sync of g, and reports whether one was scheduled.
func (x *intervalSyncer) cancel(g *Segment) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	t := x.timers[g]
	if t != nil && t.Stop() {
		x.running.Done()
	}
	delete(x.timers, g)
	return t != nil
}

func (x *intervalSyncer) sync(g *Segment) {
	defer x.due.remove(x.due.add())
	x.slots <- struct{}{}
	defer func() { <-x.slots }()
	if !x.cancel(g) { // from here on, a write schedules another sync
		return
	}
	if err := x.s.syncWeak(g); isTransient(err) {
		x.schedule(g) // the file could not be reopened, which loses nothing because it was synced before it was closed
	}
}

// overdue reports whether a sync has been outstanding for maxIntervalDelay.
func (x *intervalSyncer) overdue() bool { return x.due.longest() >= maxIntervalDelay }

// stop withdraws the syncs that have not started, and waits for the others.
func (x *intervalSyncer) stop() {
	x.mu.Lock()
	for _, t := range x.timers {
		if t.Stop() {
			x.running.Done()
		}
	}
	x.timers = nil
	x.mu.Unlock()
	x.running.Wait()
}

// syncWeak makes the published batches of a weak-durability segment durable, outside any group commit. It stops the store
// if that fails for any reason but a shortage.
func (s *Store) syncWeak(g *Segment) error {
	defer s.backgroundIO.remove(s.backgroundIO.add())
	err := s.syncDirEntry(g)
	if err == nil {
		err = s.checkpointSegment(g, SyncDirect)
	}
	switch {
	case err == nil:
		s.queue.reportSynced(g, 0)
	case errors.Is(err, errSegmentRemoved):
		return nil
	case !isTransient(err):
		s.fail(err)
	}
	return err
}
