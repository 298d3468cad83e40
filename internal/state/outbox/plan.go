package outbox

import (
	"cmp"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// This file divides topics into lanes, so that a stalled lane delays only the effects that depend on it (T17).
//
// An effect depends on a stalled lane if it is queued in that lane, if it follows a dependent effect at the same position
// of the same topic, or if it is late and one of its entry's other effects is dependent. A dependent effect outside a
// stalled lane holds its position, which becomes a lane of its own. The lanes between the held positions keep moving.
//
// A plan affects only progress. Every division into lanes yields deliveries without gaps, so it is safe to use outdated
// range boundaries, to abandon a delivery in flight, and for two relays to plan differently.

const (
	// MaxHeldKeys limits the positions of one topic that get lanes of their own. A further one holds the whole lane in
	// which it lies. A range stores up to two spans for each held position, and those of all state stores must fit
	// into one batch.
	MaxHeldKeys = 2048
	// planInterval is the minimum time between two plans, each of which visits all queued effects.
	planInterval = 100 * time.Millisecond
)

// SetRanges passes the first positions of a topic's ranges, in response to Work.Locate.
func (r *Relay) SetRanges(topic ident.TopicID, starts []ident.Position) {
	if t := r.byTopic[topic]; t != nil && !slices.Equal(t.rangeStarts, starts) {
		t.rangeStarts, r.planOutdated = starts, true
	}
}

// plan determines which entries depend on stalled lanes, and divides each topic accordingly. If no lane is stalled, each
// topic is left with one lane.
func (r *Relay) plan() {
	layouts := make(map[*target]*layout, len(r.targets))
	stalled := false
	for _, t := range r.targets {
		t.splitStalled(r.store)
		layouts[t], stalled = newLayout(t), stalled || len(t.stalled) > 0
	}
	for _, e := range r.entries {
		e.waitsFor = nil
	}
	if stalled {
		r.holdDependents(layouts)
	}
	for _, t := range r.targets {
		y := layouts[t]
		t.lanes, t.firstLane = t.redivide(r.store, t.lanes, y.sortedStarts()), 0
		for _, l := range t.lanes {
			if l.waitsFor = y.held[l.keys.First]; l.stalled {
				l.waitsFor = l
			}
		}
	}
}

// holdDependents holds the position of every dependent effect, and sets waitsFor in its entry.
func (r *Relay) holdDependents(layouts map[*target]*layout) {
	keysWaitFor := map[*tracked]*lane{}
	for _, q := range r.inDependencyOrder() {
		y, p := layouts[q.lane.target], positionOf(r.store, &q.Item)
		cause := y.held[y.slot(p)]
		switch {
		case q.lane.stalled:
			cause = q.lane
		case cause == nil && q.late && keysWaitFor[q.entry] != nil:
			cause = keysWaitFor[q.entry]
			y.hold(p, cause)
		}
		if q.entry.waitsFor == nil {
			q.entry.waitsFor = cause
		}
		if cause != nil && !q.late && keysWaitFor[q.entry] == nil {
			keysWaitFor[q.entry] = cause
		}
	}
}

// placed is a queued effect with its lane.
type placed struct {
	*queued
	lane *lane
}

// inDependencyOrder returns all queued effects, each after those that it can wait for.
func (r *Relay) inDependencyOrder() (all []placed) {
	for _, t := range r.targets {
		for _, l := range t.lanes {
			for i := range l.queue {
				all = append(all, placed{&l.queue[i], l})
			}
		}
	}
	rank := func(q placed) uint32 {
		if q.late {
			return MaxEffects + q.ID.Index
		}
		return q.ID.Index
	}
	slices.SortFunc(all, func(a, b placed) int {
		return cmp.Or(a.ID.Version.Compare(b.ID.Version), cmp.Compare(rank(a), rank(b)))
	})
	return all
}

// splitStalled divides the stalled lanes at the boundaries of the topic's ranges, and updates t.stalled. It is not known
// which of the ranges has failed, so each part that can send counts as stalled until it succeeds, and is retried at once.
func (t *target) splitStalled(store ident.TopicID) {
	var lanes []*lane
	for _, l := range t.lanes {
		if !l.stalled {
			lanes = append(lanes, l)
			continue
		}
		starts := []ident.Position{l.keys.First}
		for _, p := range t.rangeStarts {
			if p > starts[len(starts)-1] && p <= l.keys.Last {
				starts = append(starts, p)
			}
		}
		for _, part := range t.redivide(store, []*lane{l}, starts) {
			if lanes = append(lanes, part); part.ready() {
				part.stalled, part.attempts, part.firstAttempt, part.err = true, l.attempts, l.firstAttempt, l.err
			}
		}
	}
	t.lanes = lanes
	t.stalled = slices.DeleteFunc(slices.Clone(lanes), func(l *lane) bool { return !l.stalled })
}

// redivide returns lanes with the given sorted first positions that together replace the adjacent lanes in old. A lane
// whose key range does not change is kept, with its delivery in flight.
func (t *target) redivide(store ident.TopicID, old []*lane, starts []ident.Position) []*lane {
	lanes := make([]*lane, len(starts))
	for i, first := range starts {
		keys := keyspace.KeyRange{First: first, Last: old[len(old)-1].keys.Last}
		if i+1 < len(starts) {
			keys.Last = starts[i+1] - 1
		}
		if lanes[i] = laneAt(old, first); lanes[i].keys != keys {
			lanes[i] = &lane{target: t, keys: keys}
		}
	}
	var moved []queued
	for _, l := range old {
		if laneAt(lanes, l.keys.First) != l {
			moved = append(moved, l.queue...)
		}
	}
	slices.SortFunc(moved, func(a, b queued) int { return a.ID.Compare(b.ID) })
	for i := range moved {
		l := laneAt(lanes, positionOf(store, &moved[i].Item))
		l.queue = append(l.queue, moved[i])
	}
	return lanes
}

// layout collects the boundaries of one topic's lanes during a plan.
type layout struct {
	// starts holds the first position of each lane. It is sorted and final once MaxHeldKeys positions are held.
	starts []ident.Position
	// held maps the first position of a lane with a dependent effect to the stalled lane on which that effect depends.
	held map[ident.Position]*lane
}

// newLayout returns a layout that keeps the topic's stalled lanes. If it has any, each other range gets a lane too: ranges
// tend to fail together, and should not stall a shared lane one after the other.
func newLayout(t *target) *layout {
	y := &layout{starts: []ident.Position{0}, held: map[ident.Position]*lane{}}
	if len(t.stalled) > 0 {
		y.starts = append(y.starts, t.rangeStarts...)
	}
	for _, l := range t.stalled {
		y.separate(l.keys)
	}
	return y
}

// separate makes keys a lane. After the last position of the keyspace, the next start wraps around to 0.
func (y *layout) separate(keys keyspace.KeyRange) {
	y.starts = append(y.starts, keys.First, keys.Last+1)
}

func (y *layout) full() bool { return len(y.held) >= MaxHeldKeys }

// slot returns the key in y.held for position p.
func (y *layout) slot(p ident.Position) ident.Position {
	if !y.full() {
		return p
	}
	i, found := slices.BinarySearch(y.starts, p)
	if !found {
		i--
	}
	return y.starts[i]
}

// hold makes all later effects at p, which is not held yet, depend on cause.
func (y *layout) hold(p ident.Position, cause *lane) {
	if y.full() {
		y.held[y.slot(p)] = cause
		return
	}
	y.separate(keyspace.KeyRange{First: p, Last: p})
	if y.held[p] = cause; y.full() {
		y.sortedStarts()
	}
}

func (y *layout) sortedStarts() []ident.Position {
	slices.Sort(y.starts)
	y.starts = slices.Compact(y.starts)
	return y.starts
}
