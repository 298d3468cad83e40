package storage_test

import (
	"time"

	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// work performs one random action on the store.
func (w *world) work() error {
	switch w.rng.IntN(12) {
	case 0:
		d := []time.Duration{time.Millisecond, 60 * time.Millisecond, 2 * time.Second}[w.rng.IntN(3)]
		w.tracef("  rest %v", d)
		<-time.After(d)
	case 1:
		if w.full && w.rng.IntN(4) == 0 {
			return w.freeSpace()
		}
	case 2:
		if t := w.pick(func(t *track) bool { return t.seg != nil && t.now().exists }); t != nil {
			return w.readAround(t)
		}
	case 3:
		return w.appendToAll()
	default:
		return w.burst()
	}
	return nil
}

// appendToAll appends to every open segment at once, as a producer with many partitions does. The store then defers writes.
func (w *world) appendToAll() error {
	b := &burst{w: w, closed: map[*track]bool{}, next: map[*track]content{}}
	w.store.Lead(func() {
		for _, t := range w.tracks {
			if c := t.now(); t.seg != nil && c.exists && !c.sealed {
				b.append(t, c)
			}
		}
	})
	return b.finish()
}

// freeSpace removes the disk's capacity limit and checks that the store accepts appends again without
// intervention.
func (w *world) freeSpace() error {
	w.tracef("  somebody frees space")
	w.disk.SetCapacity(0)
	w.full = false
	<-time.After(time.Second)
	if w.stopped() {
		return nil
	}
	if err := w.everyOpenSegmentAccepts(); err != nil {
		return err
	}
	return w.checkInvariants()
}

// pick returns a random track that satisfies fits, or nil if it finds none in a few tries.
func (w *world) pick(fits func(*track) bool) *track {
	for range 4 {
		if len(w.tracks) == 0 {
			return nil
		}
		if t := w.tracks[w.rng.IntN(len(w.tracks))]; fits(t) {
			return t
		}
	}
	return nil
}

// checkInvariants checks the invariants that hold whenever the store is idle.
func (w *world) checkInvariants() error {
	if err := w.store.Err(); err != nil && w.short {
		return broken("a shortage stopped the store: %v", err)
	}
	if w.harm.syncFailed || w.hasUnknownOutcome() && !w.disk.Frozen() {
		return w.mustHaveStopped()
	}
	if w.stopped() {
		if err := w.store.Err(); err != nil && !w.harm.fired && !w.disk.Frozen() {
			return broken("the store stopped without a cause: %v", err)
		}
		return nil
	}
	if t := w.pick(func(t *track) bool { return true }); t != nil {
		return w.compare(t, t.now())
	}
	return nil
}

// hasUnknownOutcome reports whether the outcome of any step is unknown.
func (w *world) hasUnknownOutcome() bool {
	for _, t := range w.tracks {
		for _, s := range t.doubt {
			if !s.weak {
				return true
			}
		}
	}
	return false
}

// mustHaveStopped checks that the store has failed and rejects all further writes.
func (w *world) mustHaveStopped() error {
	select {
	case <-w.store.Done():
	case <-time.After(5 * slowSync): // allow the failed sync and the checkpoint's other syncs to return
		return broken("after a failed sync or an unknown outcome the store goes on")
	}
	waitIdle()
	if w.store.Err() == nil {
		return broken("the store is done and does not say why")
	}
	w.tally.count("stopped for ever")
	m := storage.Meta{ID: w.nextID, Epoch: 1}
	w.nextID++
	if _, err := w.store.Create(m); status.CodeOf(err) != status.StoreFailed {
		return broken("a stopped store answers a creation with %v", err)
	}
	for _, t := range w.tracks {
		c := t.now()
		if t.seg == nil || !c.exists || c.sealed {
			continue
		}
		info := t.seg.Info()
		err := t.seg.Append(nextBatch(w.rng, info.Epoch, t.seg.Tail()), func(error) {})
		if err == nil {
			return broken("a stopped store takes an append")
		}
	}
	return nil
}

// everyOpenSegmentAccepts checks that an append to each open segment succeeds.
func (w *world) everyOpenSegmentAccepts() error {
	b := &burst{w: w, closed: map[*track]bool{}, next: map[*track]content{}}
	for _, t := range w.tracks {
		if c := t.now(); c.exists && !c.sealed {
			b.append(t, c)
		}
	}
	if err := b.wait(); err != nil {
		return err
	}
	for _, a := range b.attempts {
		if a.outcome != done && !w.excused(a.err) {
			return broken("segment %v accepts nothing any more: %v", a.t.id, a.err)
		}
	}
	return b.resolve()
}
