// Package counter interprets the log of a range as counters: the value of a key is the sum of its deltas. The
// package does no I/O, and is driven in the same way as package cache.
//
// A key's sum always equals the sum of the deltas accepted since the key was last deleted or expired,
// regardless of how many of them compaction has replaced with checkpoints. A delta that would overflow int64 is
// rejected and has no effect (I12).
package counter

import (
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// State is the counter view of a range. The embedded Index tracks appends, commits, compaction, splits and
// merges.
type State struct{ *keyindex.Index }

// New returns the empty state of a range.
func New(id ident.RangeID, keyRange keyspace.KeyRange) State {
	return State{keyindex.New(id, keyRange, semantics{})}
}

// AppendNumber appends a delta or sum to b as a zigzag varint, the encoding used in records.
func AppendNumber(b []byte, n int64) []byte { return varint.AppendDifference(b, uint64(n), 0) }

// ParseNumber decodes a number written by AppendNumber, and reports whether b was valid.
func ParseNumber(b []byte) (int64, bool) {
	in := varint.Scanner{Rest: b}
	n := int64(in.Difference(0))
	return n, !in.Bad && len(in.Rest) == 0
}

// semantics implements keyindex.Semantics for counters.
type semantics struct{}

func (semantics) Accepts(k batch.RecordKind) bool { return k != batch.Value }

func (semantics) Replaces(*batch.View) bool { return false }

// Next applies one record to a counter. A delta adds to the sum. A checkpoint replaces the sum (K4), unless it
// is older than the last delta. After a tombstone or expiry, the next delta starts from zero. Every record sets
// the expiry.
//
// The entry keeps pointing to the oldest record that the sum depends on: the last checkpoint, or else the first
// delta. When a trimmed log is replayed, a sum is wrong, and may wrap, until its checkpoint is reached.
func (semantics) Next(before, next *keyindex.Entry, v *batch.View) keyindex.Entry {
	n, _ := ParseNumber(v.Value) // validated before it was appended
	if next.Version.Compare(before.Version) < 0 {
		return *before
	}
	next.Expiry = keyindex.ExpiryOf(v.Expiry)
	switch {
	case v.Kind == batch.Tombstone:
		next.Size = 0
	case v.Kind == batch.Checkpoint:
		next.Number = n
	case before.Live(v.AppendTime):
		next.Number = before.Number + n
		next.KeepPlace(before)
	default:
		next.Number = n
	}
	return *next
}

// Sum is the state of a counter at one point in time. An unused counter has the zero value.
type Sum struct {
	Sum int64
	// Version is the version of the last change.
	Version keyindex.Version
	// Found is set if the counter exists, that is, it was added to and has not been deleted or expired since.
	Found bool
	// Expiry is zero if the counter does not expire.
	Expiry ident.Timestamp
}

// sumOf converts an index entry to the state of its counter at the given log time.
func sumOf(e *keyindex.Entry, at ident.Timestamp) Sum {
	if !e.Live(at) {
		return Sum{Version: e.Version}
	}
	return Sum{e.Number, e.Version, true, e.Expiry}
}

// Tick reports whether the counter's expiry has passed at the given time but is later than the newest append
// time in the log. The caller must then commit a control batch with the current time and retry, so that all
// replicas agree that the counter has expired; see package cache.
func (s *Sum) Tick(now ident.Timestamp) bool { return s.Expiry != 0 && s.Expiry <= now }

// Get returns the sum of a key's committed deltas.
func (s State) Get(key []byte) Sum {
	e := s.Index.Get(key)
	return sumOf(&e, s.Clock())
}

// LatestSum returns a counter as the next append would see it at the given time, including increments that are
// not committed yet (K7).
func (s State) LatestSum(key []byte, at ident.Timestamp) Sum {
	e := s.Latest(key)
	return sumOf(&e, max(at, s.AppendedClock()))
}

// Plus returns the sum after adding delta. It fails with the error code sum_overflow if the result does not fit
// into an int64.
func (s *Sum) Plus(delta int64) (int64, error) { return plus(s.Sum, delta) }

// Sum returns the value that a counter would have if delta were appended next at the current log time. It fails
// with the error code sum_overflow if that does not fit into an int64. See Evaluate.
func (s State) Sum(key []byte, delta int64) (int64, error) {
	now := s.LatestSum(key, 0)
	return now.Plus(delta)
}

func plus(sum, delta int64) (int64, error) {
	if delta > 0 && sum > math.MaxInt64-delta || delta < 0 && sum < math.MinInt64-delta {
		return 0, status.New(status.SumOverflow, "the sum of %d and %d overflows a 64-bit integer", sum, delta)
	}
	return sum + delta, nil
}

// Evaluate returns the sum after each delta of the batch in r, as if the batch were appended next at the
// current log time. It fails if a record is not a valid delta or a sum would overflow. It consumes r.
//
// The result can depend on uncommitted appends (K7), which may still be lost. Even a rejection must therefore
// not be sent until everything appended so far is committed (I13).
func (s State) Evaluate(r *batch.Reader) ([]int64, error) {
	sums := make([]int64, 0, r.Header().Count)
	here := map[string]int64{}
	for r.Next() {
		v := r.Record()
		delta, ok := ParseNumber(v.Value)
		if v.Kind != batch.Delta || v.Key == nil || !ok {
			return nil, status.New(status.InvalidArgument, "record %d is not a counter delta with a key", len(sums)+1)
		}
		sum, ok := here[string(v.Key)]
		if !ok {
			sum = s.LatestSum(v.Key, 0).Sum
		}
		sum, err := plus(sum, delta)
		if err != nil {
			return nil, err
		}
		here[string(v.Key)] = sum
		sums = append(sums, sum)
	}
	return sums, r.Err()
}

// CopyLive compacts one batch. For each counter whose sum still depends on a record of that batch, it adds a
// checkpoint record with the whole sum to the output batch b; see keyindex.Index.CopyLive. A checkpoint has the
// version of the last delta that it includes.
func (s State) CopyLive(from *keyindex.Source, b *batch.Builder, budget int) (more bool, err error) {
	now := s.AppendedClock()
	return s.Index.CopyLive(from, b, budget, func(e *keyindex.Entry, v *batch.View) error {
		return b.Add(&batch.Record{
			Kind: batch.Checkpoint, Key: v.Key, Value: AppendNumber(nil, e.Number), Time: now, Expiry: e.Expiry,
			Original: batch.Original{Epoch: e.Version.Epoch, Offset: e.Version.Offset, AppendTime: now},
		})
	})
}

// Child returns the state of a child range that covers part of this range's keys; see keyindex.Index.Child.
func (s State) Child(id ident.RangeID, keyRange keyspace.KeyRange) (State, error) {
	x, err := s.Index.Child(id, keyRange)
	return State{x}, err
}
