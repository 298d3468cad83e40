package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// tickInterval is the time between ticks of a range that has pending work.
const tickInterval = 25 * time.Millisecond

// tickSet is a set of ranges that are ticked at the same interval. A nil tickSet ignores add and remove.
type tickSet struct {
	interval time.Duration
	wake     chan struct{}

	mu     sync.Mutex
	ranges map[*Driver]struct{}
}

func newTickSet(interval time.Duration) *tickSet {
	return &tickSet{interval: interval, wake: make(chan struct{}, 1), ranges: map[*Driver]struct{}{}}
}

// run ticks the ranges periodically until ctx is done. It sleeps while there are none.
func (s *tickSet) run(ctx context.Context) {
	timer := time.NewTimer(s.interval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		for s.tick() {
			timer.Reset(s.interval)
			select {
			case <-ctx.Done():
				return
			case <-timer.C:
			}
		}
	}
}

// tick ticks every range once and reports whether there were any.
func (s *tickSet) tick() bool {
	s.mu.Lock()
	due := slices.Collect(maps.Keys(s.ranges))
	s.mu.Unlock()
	for _, r := range due {
		r.tick()
	}
	return len(due) > 0
}

// tick ticks the range, or removes it from its tick set if it is quiescent.
func (r *Driver) tick() {
	r.Lock()
	if r.quiescent {
		r.ticks.remove(r)
		r.ticks = nil
		r.Unlock()
		return
	}
	r.core.Tick(r.h.now())
	r.FlushAndUnlock()
}

func (s *tickSet) add(r *Driver) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ranges[r] = struct{}{}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *tickSet) remove(r *Driver) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.ranges, r)
}

// scheduleTicks moves the range to the tick set that its state requires. The caller must hold the range's lock.
func (r *Driver) scheduleTicks() {
	if r.quiescent = r.core.Quiescent(); r.quiescent {
		return // it leaves at the next tick, so that a series of appends does not add and remove it each time
	}
	next := r.h.busy
	if r.core.BackedOff() {
		next = r.h.backedOff
	}
	if next != r.ticks {
		r.ticks.remove(r)
		next.add(r)
		r.ticks = next
	}
}
