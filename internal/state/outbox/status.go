package outbox

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/status"
)

// StuckAfter is how long deliveries to a topic must have failed or gone unanswered for it to count as stuck. It is
// longer than a failover.
const StuckAfter = 5 * time.Second

// Status describes the unfinished entries of a Relay.
type Status struct {
	Entries, Bytes int
	// Oldest is the age of the oldest unfinished entry, measured from when this relay first saw it.
	Oldest time.Duration
	Stuck  []Stuck
	// Dropped counts the effects that the relay has dropped because their topics were deleted.
	Dropped uint64
}

// Stuck describes a topic that does not accept deliveries.
type Stuck struct {
	Topic Target
	For   time.Duration
	// Err is the latest failure. It is never nil.
	Err error
	// Entries counts the outbox entries that wait for the topic, either directly or because they are queued after a
	// blocked append of another entry. Readers lists the groups and queues of those entries, sorted.
	Entries int
	Readers []string
}

var errNoResponse = status.New(status.Timeout, "the topic's leader has not responded")

func (t *target) stuck(now time.Duration) bool {
	return t.attempts > 0 && now-t.firstAttempt >= StuckAfter
}

func (t *target) failure() error {
	if t.err == nil {
		return errNoResponse
	}
	return t.err
}

// Status returns the current state of the relay. It visits all entries.
func (r *Relay) Status(now time.Duration) Status {
	s := Status{Entries: len(r.entries), Bytes: r.bytes, Dropped: r.dropped}
	for _, e := range r.entries {
		s.Oldest = max(s.Oldest, now-e.since)
	}
	for _, t := range r.targets {
		if !t.stuck(now) {
			continue
		}
		waiting, readers := r.waitingFor(t), map[string]bool{}
		for e := range waiting {
			readers[e.Entry.Reader] = true
		}
		s.Stuck = append(s.Stuck, Stuck{
			Topic: t.topic, For: now - t.firstAttempt, Err: t.failure(), Entries: len(waiting), Readers: slices.Sorted(maps.Keys(readers)),
		})
	}
	return s
}

// waitingFor returns the entries that a stuck topic blocks: the entries with an effect for that topic, and the entries
// that are queued for any topic after an append that one of the former cannot deliver yet.
func (r *Relay) waitingFor(stuck *target) map[*tracked]bool {
	direct := map[*tracked]bool{}
	for _, q := range stuck.queue {
		direct[q.entry] = true
	}
	all := maps.Clone(direct)
	for _, t := range r.targets {
		blocked := false
		for _, q := range t.queue {
			if blocked = blocked || direct[q.entry] && !q.ready(); blocked {
				all[q.entry] = true
			}
		}
	}
	return all
}
