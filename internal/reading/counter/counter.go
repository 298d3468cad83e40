// Package counter reads the log of a range as counters: the sum of the deltas of
// each key. It is pure, and driven as package cache is; see there.
//
// What always holds: the sum of a key is that of the accepted deltas since it was
// deleted or expired last, however much of the log has been replaced by checkpoints,
// and a delta that would carry it out of 64 bits is refused and changes nothing (I12).
package counter

import (
	"math"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/varint"
	"github.com/quirelog/quire/status"
)

// State is a range read as counters. Its Index has the log's side: what is
// appended, committed, compacted, split and merged.
type State struct{ *keytable.Index }

// New is the state of a range of which nothing has been replayed.
func New(id ident.RangeID, keyRange keyspace.KeyRange) State {
	return State{keytable.New(id, keyRange, reading{})}
}

// AppendNumber writes a delta or a sum as records carry it: a varint with the
// sign in the lowest bit (0, −1, 1, −2 are 0, 1, 2, 3).
func AppendNumber(b []byte, n int64) []byte { return varint.AppendDifference(b, uint64(n), 0) }

// ParseNumber reads what AppendNumber wrote.
func ParseNumber(b []byte) (int64, bool) {
	in := varint.Scanner{Rest: b}
	n := int64(in.Difference(0))
	return n, !in.Bad && len(in.Rest) == 0
}

// reading says what the records of counters mean.
type reading struct{}

func (reading) Takes(k batch.RecordKind) bool { return k != batch.Value }

func (reading) Replaces(*batch.View) bool { return false }

// Next adds a delta, and takes a checkpoint for all that was appended before it
// (K4); one behind a delta that is not in it says nothing. A tombstone takes the counter away,
// and so does its expiry, which each record says anew: the next delta begins at zero. What the
// log must keep of a key begins with its checkpoint, or with its first delta. Of a log that begins
// behind some deltas, sums are wrong until the checkpoint, and may wrap.
func (reading) Next(before, next *keytable.Entry, v *batch.View) keytable.Entry {
	n, _ := ParseNumber(v.Value) // Judge has seen it
	if next.Version.Compare(before.Version) < 0 {
		return *before
	}
	next.Expiry = keytable.ExpiryOf(v.Expiry)
	switch {
	case v.Kind == batch.Tombstone:
		next.Size = 0
	case v.Kind == batch.Checkpoint:
		next.Number = n
	case before.Live(v.AppendTime):
		next.Number = before.Number + n
		next.StayAt(before)
	default:
		next.Number = n
	}
	return *next
}

// Sum is a counter at one moment. One that was never added to is zero.
type Sum struct {
	Sum int64
	// Version is that of its last change.
	Version keytable.Version
	// Found: it was added to, and has neither been deleted nor expired since.
	Found bool
	// Expiry is zero for none.
	Expiry ident.Timestamp
}

// sumOf is what an entry says at a time of the log.
func sumOf(e *keytable.Entry, at ident.Timestamp) Sum {
	if !e.Live(at) {
		return Sum{Version: e.Version}
	}
	return Sum{e.Number, e.Version, true, e.Expiry}
}

// Tick says that the counter expires between the log clock and now: commit a control batch at
// now, and ask again, see package cache.
func (s *Sum) Tick(now ident.Timestamp) bool { return s.Expiry != 0 && s.Expiry <= now }

// Get gives the sum of the committed deltas of a key.
func (s State) Get(key []byte) Sum {
	e := s.Index.Get(key)
	return sumOf(&e, s.Clock())
}

// Present gives a counter with all that is appended, committed or not (K7), at the time of what
// is to be appended next.
func (s State) Present(key []byte, at ident.Timestamp) Sum {
	e := s.Latest(key)
	return sumOf(&e, max(at, s.AppendedClock()))
}

// Plus is the sum after a delta, or why there is none.
func (s *Sum) Plus(delta int64) (int64, error) { return plus(s.Sum, delta) }

// Sum says what the sum of a key will be after a delta, if that is appended next at the time that
// the log has, or why it may not be. See Judge.
func (s State) Sum(key []byte, delta int64) (int64, error) {
	now := s.Present(key, 0)
	return now.Plus(delta)
}

func plus(sum, delta int64) (int64, error) {
	if delta > 0 && sum > math.MaxInt64-delta || delta < 0 && sum < math.MinInt64-delta {
		return 0, status.New(status.SumOverflow, "%d and %d do not fit into 64 bits", sum, delta)
	}
	return sum + delta, nil
}

// Judge says what the sums will be after each delta of the batch that r was reset
// to, if it is appended next, at the time that the log has, or why it may not be. It sees all that is
// appended, committed or not (K7); either answer is given when the log is
// committed, a refusal up to End at the time of the judgement (I13). It reads r
// to its end.
func (s State) Judge(r *batch.Reader) ([]int64, error) {
	sums := make([]int64, 0, r.Header().Count)
	here := map[string]int64{}
	for r.Next() {
		v := r.Record()
		delta, ok := ParseNumber(v.Value)
		if v.Kind != batch.Delta || v.Key == nil || !ok {
			return nil, status.New(status.InvalidArgument, "record %d is no delta of a key", len(sums)+1)
		}
		sum, ok := here[string(v.Key)]
		if !ok {
			sum = s.Present(v.Key, 0).Sum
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

// Restate adds to b checkpoints of the keys of which the log still needs a record
// of the source, see keytable.Index.Restate. A checkpoint has the version of the
// last delta in it.
func (s State) Restate(from *keytable.Source, b *batch.Builder, budget int) (more bool, err error) {
	now := s.AppendedClock()
	return s.Index.Restate(from, b, budget, func(e *keytable.Entry, v *batch.View) error {
		return b.Add(&batch.Record{
			Kind: batch.Checkpoint, Key: v.Key, Value: AppendNumber(nil, e.Number), Time: now, Expiry: e.Expiry,
			Original: batch.Original{Epoch: e.Version.Epoch, Offset: e.Version.Offset, AppendTime: now},
		})
	})
}

// Child gives the state of a range that continues this one in a part of its
// key range, see keytable.Index.Child.
func (s State) Child(id ident.RangeID, keyRange keyspace.KeyRange) (State, error) {
	x, err := s.Index.Child(id, keyRange)
	return State{x}, err
}
