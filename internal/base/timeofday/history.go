package timeofday

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// maxPeriods limits a History. Beyond it the oldest periods are merged, which can only understate ages.
	maxPeriods = 32
	// stepSpread is how much sooner than this node another one may have followed the same step.
	stepSpread = 2 * confirmTime
)

// History is an immutable record of the steps of the cluster time since the process started. The zero value is empty.
type History struct {
	past    []period
	current period
	// periods counts the periods so far, including the current one.
	periods uint64
}

// period is the time between two steps.
type period struct {
	start  time.Duration
	origin ident.Timestamp
	// first is the cluster time at the start.
	first ident.Timestamp
}

// With returns the history after the cluster time was found to have the given origin.
func (h History) With(elapsed time.Duration, origin ident.Timestamp) History {
	if h.periods > 0 && Agree(origin, h.current.origin) {
		h.current.origin = origin
		return h
	}
	if h.periods > 0 {
		h.past = append(slices.Clone(h.past), h.current)
	}
	if len(h.past) == maxPeriods {
		h.past[1].origin = min(h.past[0].origin, h.past[1].origin)
		h.past = h.past[1:]
	}
	h.current, h.periods = period{elapsed, origin, origin.Add(elapsed)}, h.periods+1
	return h
}

// Generation returns a number that changes with each step. It is 0 for an empty history.
func (h History) Generation() uint64 { return h.periods }

// latest returns the last moment at which the cluster time was not after stamp. A timestamp is never behind the cluster
// time at which it is taken, so it was taken no later than that. The oldest period extends into the past.
func (h History) latest(elapsed time.Duration, stamp ident.Timestamp) time.Duration {
	p, end := h.current, elapsed
	for _, earlier := range slices.Backward(h.past) {
		if stamp >= p.first.Add(-stepSpread) {
			stamp = max(stamp, p.first)
			break
		}
		p, end = earlier, p.start
	}
	return min(stamp, p.origin.Add(end)).Sub(p.origin)
}

// Ages remembers how old things with timestamps are, such as segments. A History alone cannot date a timestamp that lies
// in the future, but its bearer is at least as old as the first question about it. The zero value is ready to use.
type Ages[K comparable] struct{ known map[K]birth }

type birth struct {
	stamp   ident.Timestamp
	elapsed time.Duration
}

// Date returns the timestamp that the key would have if the cluster time had always been set as it is now. If that is
// uncertain, the result errs towards the present. Without steps, it is stamp itself.
func (a *Ages[K]) Date(h History, elapsed time.Duration, key K, stamp ident.Timestamp) ident.Timestamp {
	if h.periods == 0 {
		return stamp
	}
	b, ok := a.known[key]
	if !ok || b.stamp != stamp {
		if b = (birth{stamp, h.latest(elapsed, stamp)}); a.known == nil {
			a.known = map[K]birth{}
		}
		a.known[key] = b
	}
	if date := h.current.origin.Add(b.elapsed); !Agree(date, stamp) {
		return date
	}
	return stamp
}

// Len returns the number of keys that are remembered.
func (a *Ages[K]) Len() int { return len(a.known) }

// Retain forgets the keys that are not in the given set.
func (a *Ages[K]) Retain(keys map[K]bool) {
	maps.DeleteFunc(a.known, func(key K, _ birth) bool { return !keys[key] })
}
