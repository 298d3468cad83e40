package queue

import "github.com/quirelog/quire/internal/base/ident"

// Counts divides unacknowledged records by what they wait for. A record that is about to be dead-lettered is in none.
type Counts struct {
	Ready, Leased, Delayed, Retrying, Blocked uint64
	// Since is when the longest-waiting ready or leased record was due, or 0. A blocked record has no age: either the first
	// record of its key is older, or that one waits for a retry, which more workers would not change.
	Since ident.Timestamp
	// Estimated is set if a count or Since is not exact.
	Estimated bool
}

// Add adds the counts of other records.
func (c *Counts) Add(other Counts) {
	c.Ready, c.Leased, c.Blocked = c.Ready+other.Ready, c.Leased+other.Leased, c.Blocked+other.Blocked
	c.Delayed, c.Retrying = c.Delayed+other.Delayed, c.Retrying+other.Retrying
	c.Estimated = c.Estimated || other.Estimated
	c.NoteDue(other.Since)
}

// NoteDue lowers Since to the time at which a ready or leased record was due. It ignores 0.
func (c *Counts) NoteDue(at ident.Timestamp) {
	if at != 0 && (c.Since == 0 || at < c.Since) {
		c.Since = at
	}
}

// Due returns the number of ready and leased records.
func (c *Counts) Due() uint64 { return c.Ready + c.Leased }

// Waiting returns the number of records that wait for a time.
func (c *Counts) Waiting() uint64 { return c.Delayed + c.Retrying }

// Totals holds the numbers that descriptions, listings and metrics show for a queue.
type Totals struct {
	Counts
	// Depth is the sum of the counts, plus the records whose dead letters are not stored yet.
	Depth        uint64
	Missed, Dead uint64
}

// Tally returns the numbers of a queue. onDisk counts the jobs that the censuses of its shards do not show: those in runs, in the inbox
// and in the log. leases is the number of leases, which a stored state lists as ready because a claim writes nothing.
func Tally(shards []Census, onDisk Counts, leases uint64) (t Totals) {
	t.Counts = onDisk
	for i := range shards {
		s := &shards[i]
		t.Add(s.Counts)
		t.Depth, t.Missed, t.Dead = t.Depth+s.Dying, t.Missed+s.Missed+s.Unnoticed, t.Dead+s.Dead
	}
	due := t.Due()
	t.Leased = min(leases, due)
	t.Ready = due - t.Leased
	t.Depth, t.Dead = t.Depth+due+t.Waiting()+t.Blocked, DeadTotal(t.Dead)
	t.Estimated = t.Estimated || due > 0 && t.Since == 0
	return t
}
