package outbox

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/status"
)

const (
	// StuckAfter is how long deliveries to a range must have failed or gone unanswered for it to count as stuck. It is
	// longer than a failover.
	StuckAfter = 5 * time.Second
	// rejectionMemory is how long a reader counts as waiting for a stuck range after a transaction was rejected for it.
	rejectionMemory = time.Minute
)

// Status describes the unfinished entries of a Relay.
type Status struct {
	Entries, Bytes int
	// Oldest is the age of the oldest unfinished entry, measured from when this relay first saw it.
	Oldest time.Duration
	Stuck  []Stuck
	// Dropped counts the effects that the relay has dropped because their topics were deleted.
	Dropped uint64
}

// Stuck describes a topic with at least one range that does not accept deliveries.
type Stuck struct {
	Topic Target
	For   time.Duration
	// Err is the latest failure. It is never nil.
	Err error
	// Entries counts the outbox entries that depend on the stuck ranges. Readers lists, sorted, the groups and queues of
	// those entries, and those whose transactions were recently rejected because they would depend on the ranges too.
	Entries int
	Readers []string
}

var errNoResponse = status.New(status.Timeout, "the topic's leader has not responded")

// stuck reports whether l, which may be nil, has been failing for StuckAfter.
func (l *lane) stuck(now time.Duration) bool {
	return l != nil && l.stalled && now-l.firstAttempt >= StuckAfter
}

func (l *lane) failure() error {
	if l.err == nil {
		return errNoResponse
	}
	return l.err
}

func (l *lane) noteRejection(reader string, now time.Duration) {
	if l.rejected == nil {
		l.rejected = map[string]time.Duration{}
	}
	if _, known := l.rejected[reader]; !known {
		maps.DeleteFunc(l.rejected, func(_ string, at time.Duration) bool { return now-at > rejectionMemory })
	}
	l.rejected[reader] = now
}

// Status returns the current state of the relay. It visits all entries.
func (r *Relay) Status(now time.Duration) Status {
	s := Status{Entries: len(r.entries), Bytes: r.bytes, Dropped: r.dropped}
	for _, e := range r.entries {
		s.Oldest = max(s.Oldest, now-e.since)
	}
	for _, t := range r.targets {
		if stuck, found := r.describeStuck(t, now); found {
			s.Stuck = append(s.Stuck, stuck)
		}
	}
	return s
}

// describeStuck describes the stuck lanes of a topic, if it has any.
func (r *Relay) describeStuck(t *target, now time.Duration) (s Stuck, found bool) {
	waiting, readers := map[*tracked]bool{}, map[string]bool{}
	for _, l := range t.stalled {
		if !l.stuck(now) {
			continue
		}
		if now-l.firstAttempt > s.For {
			s.For, s.Err = now-l.firstAttempt, l.failure()
		}
		for i := range l.queue {
			waiting[l.queue[i].entry] = true
		}
		for reader, at := range l.rejected {
			if now-at <= rejectionMemory {
				readers[reader] = true
			}
		}
	}
	if len(waiting) == 0 {
		return Stuck{}, false
	}
	for _, e := range r.entries {
		if waiting[e] || e.waitsFor.stuck(now) && e.waitsFor.target == t {
			s.Entries, readers[e.Entry.Reader] = s.Entries+1, true
		}
	}
	s.Topic, s.Readers = t.topic, slices.Sorted(maps.Keys(readers))
	return s, true
}
