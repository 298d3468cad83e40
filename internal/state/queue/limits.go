package queue

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Limits restricts the deliveries of a whole queue. The zero value sets no limit, and must be kept until all nodes can
// store another.
//
// The limits hold through a failover only if the caller stores the state before it responds to each claim.
type Limits struct {
	// MaxConcurrency is the number of records that may be leased at one time, or 0.
	MaxConcurrency uint32
	MaxRate        RateLimit
}

// RateLimit allows at most Count deliveries in any interval of length Period. The zero value sets no limit.
type RateLimit struct {
	Count  uint32
	Period time.Duration
}

// MaxRatePeriod is the upper limit of RateLimit.Period.
const MaxRatePeriod = 24 * time.Hour

// Limit identifies one of the Limits.
type Limit uint8

// The limits, and the zero value for none.
const (
	NoLimit Limit = iota
	ConcurrencyLimit
	DeliveryRateLimit
)

const (
	// windowSlots is the resolution of the sliding window. Deliveries that are closer together than this fraction of the
	// period leave the window with the last of them.
	windowSlots = 64
	// limitMemory is how long a limit is reported after it has held a claim back, although it has room again.
	limitMemory = time.Second
	// deadlineStep is the step to which the deadline of an extended lease is rounded up in the stored state. Workers extend
	// every second, to learn of cancellations, and most of those extensions then need no write.
	deadlineStep = 5 * time.Second
)

// limiter counts what a queue or shard has used of its limits.
type limiter struct {
	// window lists the deliveries of the last period, oldest first, and delivered is their sum.
	window    []windowSlot
	delivered int
	// orphans is sorted by expiry, and blockers counts those that block a key.
	orphans  []orphan
	blockers int
	// unstored is set if the stored deadlines of the leases and orphans are out of date.
	unstored bool
	// shares divides the limits among the shards; see Balancer. It is nil until the first division.
	shares []Share
	// heldBy is the limit that last held a claim back, at the time heldAt.
	heldBy Limit
	heldAt time.Duration
}

type windowSlot struct {
	first, last time.Duration
	n           int
}

// IsLimited reports whether any limit is set.
func (l Limits) IsLimited() bool { return l.MaxConcurrency > 0 || l.MaxRate.Count > 0 }

// share returns the part of the limits that s may use.
func (l *limiter) share(s *State) Share {
	switch {
	case !s.IsSharded():
		return Share{s.MaxConcurrency, s.MaxRate.Count}
	case len(l.shares) == s.Of:
		return l.shares[s.Number]
	}
	return Share{}
}

// used returns what s is using of each limit.
func (l *limiter) used(s *State, now time.Duration) Share {
	s.expireOrphans(now)
	for len(l.window) > 0 && l.window[0].last+s.MaxRate.Period <= now {
		l.delivered, l.window = l.delivered-l.window[0].n, l.window[1:]
	}
	return Share{uint32(s.Leased() + len(l.orphans)), uint32(l.delivered)}
}

// room returns how many records s may lease now, and the limit that determines this.
func (l *limiter) room(s *State, now time.Duration) (n int, by Limit) {
	if n = math.MaxInt; !s.IsLimited() {
		return n, NoLimit
	}
	share, used := l.share(s), l.used(s, now)
	if s.MaxConcurrency > 0 {
		n, by = int(share.Leases)-int(used.Leases), ConcurrencyLimit
	}
	if left := int(share.Deliveries) - int(used.Deliveries); s.MaxRate.Count > 0 && left < n {
		n, by = left, DeliveryRateLimit
	}
	return max(n, 0), by
}

// isFull reports whether s may have reached its limit on concurrent leases.
func (l *limiter) isFull(s *State) bool {
	return s.MaxConcurrency > 0 && s.Leased()+len(l.orphans) >= int(l.share(s).Leases)
}

// count adds n deliveries to the window.
func (l *limiter) count(rate RateLimit, now time.Duration, n int) {
	if rate.Count == 0 || n == 0 {
		return
	}
	if len(l.window) == 0 || now-l.window[len(l.window)-1].first >= rate.Period/windowSlots {
		l.window = append(l.window, windowSlot{first: now})
	}
	slot := &l.window[len(l.window)-1]
	slot.last, slot.n, l.delivered = now, slot.n+n, l.delivered+n
}

// refund removes a delivery that was counted at the given time, but has not reached a consumer.
func (l *limiter) refund(at time.Duration) {
	for i := range l.window {
		if slot := &l.window[i]; slot.first <= at && at <= slot.last && slot.n > 0 {
			slot.n, l.delivered = slot.n-1, l.delivered-1
			return
		}
	}
}

// Redate counts the deliveries of a claim from now on, when its response is sent, instead of from when it leased them.
// Otherwise the claims that a slow write has held up would reach their consumers in a burst. It returns how many of the
// leases the rate still allows. The caller must undo the others.
func (s *State) Redate(now time.Duration, leases []Lease) int {
	if s.MaxRate.Count == 0 {
		return len(leases)
	}
	l := &s.limiter
	redate := func(leases []Lease, change func(*record)) {
		for _, lease := range leases {
			if r := s.records[lease.Place]; r != nil && r.phase == leased && r.attempts == lease.Attempt {
				change(r)
			}
		}
	}
	redate(leases, func(r *record) {
		l.refund(r.leasedAt)
		r.leasedAt = math.MinInt64 // so that Undo refunds nothing
	})
	n := min(len(leases), max(int(l.share(s).Deliveries)-int(l.used(s, now).Deliveries), 0))
	redate(leases[:n], func(r *record) { r.leasedAt = now })
	l.count(s.MaxRate, now, n)
	return n
}

// storedDeadline returns the time until which the next coordinator counts r's lease after a failover.
func (r *record) storedDeadline() time.Duration {
	if r.extensions == 0 {
		return r.until
	}
	return (r.until + deadlineStep - 1).Truncate(deadlineStep)
}

// nextEvent returns the earliest time, up to limit, at which the passing of time makes room or frees a key, apart from the expiry of s's
// own leases.
func (l *limiter) nextEvent(s *State, now, limit time.Duration) time.Duration {
	n, _ := l.room(s, now)
	if len(l.orphans) > 0 && (n == 0 || l.blockers > 0) {
		limit = min(limit, l.orphans[0].until)
	}
	if n == 0 && len(l.window) > 0 {
		limit = min(limit, l.window[0].last+s.MaxRate.Period)
	}
	return limit
}

// appendLimits encodes the limits and their use.
func appendLimits(b []byte, s *State, at moment) []byte {
	l := &s.limiter
	if l.unstored = false; !s.IsLimited() {
		return b
	}
	put := func(values ...uint64) {
		for _, v := range values {
			b = binary.AppendUvarint(b, v)
		}
	}
	stamp := func(t time.Duration) uint64 { return uint64(at.day.Add(t - at.now)) }
	put(uint64(s.MaxConcurrency), uint64(s.MaxRate.Count), uint64(s.MaxRate.Period.Milliseconds()), uint64(len(l.shares)))
	for _, share := range l.shares {
		put(uint64(share.Leases), uint64(share.Deliveries))
	}
	put(uint64(len(l.window)))
	for _, slot := range l.window {
		put(stamp(slot.last), uint64(slot.n))
	}
	if s.MaxConcurrency == 0 {
		return b
	}
	for _, o := range l.orphans {
		put(uint64(o.place.Range), uint64(o.place.Offset), uint64(o.attempt), stamp(o.until))
	}
	for _, r := range s.timed {
		if r.phase == leased {
			put(uint64(r.place.Range), uint64(r.place.Offset), uint64(r.attempts), stamp(r.storedDeadline()))
		}
	}
	return b
}

func loadLimits(in *varint.Scanner, s *State, at moment) {
	l := &s.limiter
	upTo := func(limit uint64) uint64 {
		n := in.Uvarint()
		in.Bad = in.Bad || n > limit
		return min(n, limit)
	}
	count := func() uint32 { return uint32(upTo(math.MaxUint32)) }
	instant := func() time.Duration { return at.now + ident.Timestamp(in.Uvarint()).Sub(at.day) }
	s.MaxConcurrency, s.MaxRate.Count = count(), count()
	s.MaxRate.Period = time.Duration(upTo(uint64(MaxRatePeriod.Milliseconds()))) * time.Millisecond
	for range upTo(MaxParts) {
		l.shares = append(l.shares, Share{count(), count()})
	}
	for range upTo(uint64(len(in.Rest))) {
		last, n := instant(), int(count())
		l.window, l.delivered = append(l.window, windowSlot{last - s.MaxRate.Period, last, n}), l.delivered+n
	}
	for len(in.Rest) > 0 && !in.Bad {
		o := orphan{place: keyindex.Place{Range: ident.RangeID(in.Uvarint()), Offset: ident.Offset(in.Uvarint())}, attempt: count(), until: instant()}
		if r := s.records[o.place]; r == nil || r.phase != leased || r.attempts != o.attempt { // otherwise it was handed over
			l.orphans = append(l.orphans, o)
		}
	}
	slices.SortStableFunc(l.orphans, func(a, b orphan) int { return cmp.Compare(a.until, b.until) })
}
