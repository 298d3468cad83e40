// Package producers deduplicates writes to a range, by producer sequence number and by message ID. It
// implements the rules P in docs/internals/rules.md. The package is deterministic: every call supplies the log time.
//
// A [State] is derived from the range's log, including its uncommitted end. Each batch is applied once and in
// order, by Accept on the leader or by Replay during recovery, and Discard undoes truncated batches. A decision
// of Evaluate can depend on uncommitted records, so the leader must not report a duplicate or a rejection until
// the log up to that point is committed (I13).
//
// # Sequence numbers
//
// A producer numbers its records across the whole topic, so unlike a Kafka partition, a range sees gaps. Each
// batch therefore carries two more numbers. The floor is the sequence number up to which the client will send
// nothing more. Prev is the preceding record in the batch's key range that the client has no response for, or
// the floor if there is none.
//
// For each producer, a State keeps the current session and one entry per key range. An entry has the floor and
// the set of appended sequence numbers above it, with their results. The entries partition the range's keys,
// and there is only one until a merge. The invariant is that a sequence number is in the set if and only if its
// record is in the log and it is above the floor.
//
// Prev enforces order: a batch is accepted only if its Prev is in the set or covered by the floor. A record
// that the client abandoned above the floor may still be in flight, and the range would accept it. The client
// must therefore treat it as outstanding in Prev until the floor passes it, and no batch may span it
// (TestAbandonedSequenceStaysInPrev).
package producers

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/outbox"
)

// The limits of a State.
const (
	// ManyProducers is the number of producers that a range keeps for their full lifetime. Beyond it, unnamed
	// producers are evicted after CrowdedLifetime, on the assumption that they exited without closing.
	ManyProducers = 10_000
	// MaxProducers is the limit beyond which new producers are rejected. A merge may exceed it.
	MaxProducers = 65_536
	// MaxWindow limits the encoded size of the sequence numbers that a range remembers for deduplication, in
	// bytes per producer and key range. Only those above the producer's floor (its low watermark) are
	// remembered. A batch in flight takes about six bytes, plus one or two for each gap in its sequence
	// numbers.
	MaxWindow = 64 << 10
	// MaxEntries limits the number of key ranges that are tracked separately for one producer. A batch whose
	// key range would split them further is rejected. Range merges may exceed the limit.
	MaxEntries = 16
)

// ErrLog is wrapped by errors about a log that violates the deduplication rules: a batch was appended without
// being evaluated, or was replayed twice.
var ErrLog = errors.New("the log violates producer deduplication rules")

// State is the deduplication state of one range. It is not safe for concurrent use.
type State struct {
	id        ident.RangeID
	keyRange  keyspace.KeyRange
	producers map[batch.ProducerID]*producer
	// nextEviction is a lower bound on the time at which any producer becomes evictable.
	nextEviction ident.Timestamp
	// nextExpiry is when Expire next looks for expired producers other than uploads.
	nextExpiry ident.Timestamp
	// peak is the most entries that the producers map has had. A Go map does not shrink.
	peak int
	// sequenceBytes is the sum of producer.sequenceBytes.
	sequenceBytes int64
	charge        charge
	// pending holds a producer snapshot of which only some records have been replayed so far, or nil.
	pending *snapshotParts
	// Policy must be kept current by the caller, and set before a replay.
	Policy Policy
	// messages holds the message IDs. loading is not nil while a replay is reading a snapshot of them.
	messages messages
	loading  *idLoader
	// uploads counts the producers that represent bulk uploads. When that count reaches trimAt, expired and
	// excess uploads are removed.
	uploads, trimAt int
	// Effects records which transaction effects the range has applied. The range's leader updates it directly. It is
	// snapshotted, truncated, split and merged together with the producer state.
	Effects outbox.Applied
	// Txns holds the Kafka transactions of the range's partition. The leader calls its Commit method.
	Txns kafkatxn.Partition
	// KafkaBase is the Kafka offset of the range's first user record, and Timeline is the catalog's. The caller must set both before it passes
	// a transactional batch, and KafkaBase before a replay.
	KafkaBase int64
	Timeline  uint64
}

// producer is the state of one producer: its current session, the time of its last use, and its appended
// sequence numbers for each key range, sorted by key range.
type producer struct {
	session uint64
	last    ident.Timestamp
	entries []entry
}

// entry tracks the sequence numbers that a producer has appended in one key range. They are modified in place,
// so use cloneFor to copy an entry.
type entry struct {
	keyRange keyspace.KeyRange
	floor    uint64
	set      set
	// top is the highest sequence number that has been appended, or the producer's low watermark if that is
	// higher. The "next" field is the log location after the record with that number. Both are cached so that
	// the common case, a batch that directly follows it, does not need to decode the stored sequence numbers.
	top  uint64
	next Place
}

// cloneFor returns a deep copy of e for another key range.
func (e entry) cloneFor(keyRange keyspace.KeyRange) entry {
	e.keyRange, e.set = keyRange, slices.Clone(e.set)
	return e
}

// New returns an empty State.
func New(id ident.RangeID, keyRange keyspace.KeyRange) *State {
	return &State{id: id, keyRange: keyRange, producers: map[batch.ProducerID]*producer{}, nextEviction: forever, nextExpiry: forever}
}

// Len returns the number of producers in memory; some may have expired.
func (s *State) Len() int { return len(s.producers) }

// Empty reports whether the state has nothing that a snapshot would store.
func (s *State) Empty() bool { return s.Len()+s.Messages() == 0 && s.Effects.Empty() && s.Txns.Empty() }

// Complete reports whether no snapshot is partly replayed. An incomplete State must not be queried.
func (s *State) Complete() bool { return s.pending == nil && s.loading == nil }

// live returns the producer with this ID, or nil if it is unknown or has expired.
func (s *State) live(id batch.ProducerID, now ident.Timestamp) *producer {
	p := s.producers[id]
	if p == nil || now >= s.expiryOf(id, p) && !s.Txns.Producer(id).Open {
		return nil
	}
	return p
}

// Knows reports whether the range has a producer that has not expired.
func (s *State) Knows(id batch.ProducerID, now ident.Timestamp) bool { return s.live(id, now) != nil }

// ids returns the producer IDs in sorted order.
func (s *State) ids() []batch.ProducerID {
	return slices.SortedFunc(maps.Keys(s.producers), func(a, b batch.ProducerID) int { return bytes.Compare(a[:], b[:]) })
}

// Close removes a producer with a random ID immediately. The log must contain its CloseRecord. It does nothing
// for an older session, a named producer or an unknown one.
func (s *State) Close(id batch.ProducerID, session uint64) {
	if s.CanClose(id, session) {
		s.remove(id)
		s.updateCharge()
	}
}

// CanClose reports whether Close would remove the producer.
func (s *State) CanClose(id batch.ProducerID, session uint64) bool {
	p := s.producers[id]
	return p != nil && IsRandomID(id) && session >= p.session
}

// session returns the sequence number state for the given session of producer p. A new session, like a new
// producer, starts with an empty state that covers the whole range.
func (s *State) session(p *producer, session uint64) []entry {
	if p == nil || session > p.session {
		return []entry{{keyRange: s.keyRange}}
	}
	return p.entries
}

// find returns the index of the entry whose key range contains the given keyspace position.
func find(entries []entry, at ident.Position) int {
	i, _ := slices.BinarySearchFunc(entries, at, func(e entry, at ident.Position) int {
		if e.keyRange.Last < at {
			return -1
		}
		return 1
	})
	return i
}

// splitEntries splits a producer's per-key-range state so that each entry lies entirely inside or outside the
// key range of the batch with fields h.
//
// After a merge, a client may still send batches that are ordered per old range, each with that range's low
// watermark. Each old range must be tracked separately, or a sequence gap could go undetected: an entry could
// contain a sequence number although earlier records in its key range are missing. Splitting an entry is safe
// for the same reason as splitting a range.
func splitEntries(entries []entry, h *batch.Producer) []entry {
	pieces := make([]entry, 0, len(entries))
	for _, e := range entries {
		part, some := e.keyRange.Intersect(h.KeyRange)
		if !some {
			pieces = append(pieces, e) // the batch does not affect this entry, so it need not be copied
			continue
		}
		if part == e.keyRange {
			pieces = append(pieces, e.cloneFor(part))
			continue
		}
		keyRanges := append(e.keyRange.Without(part), part)
		slices.SortFunc(keyRanges, func(a, b keyspace.KeyRange) int { return cmp.Compare(a.First, b.First) })
		for _, b := range keyRanges {
			pieces = append(pieces, e.cloneFor(b))
		}
	}
	return pieces
}

// inside reports whether e lies in the key range of the batch with producer fields h. e must be entirely inside
// or outside that key range.
func (e *entry) inside(h *batch.Producer) bool { return h.KeyRange.Contains(e.keyRange.First) }

// floorAfter returns the producer's low watermark for this key range after a batch with the producer fields h
// is appended. The low watermark is the sequence number up to which the client will send nothing more.
func (e *entry) floorAfter(h *batch.Producer) uint64 {
	if e.inside(h) {
		return max(e.floor, h.Floor)
	}
	return e.floor
}

// raiseFloor raises the producer's low watermark in e, and forgets the sequence numbers at or below it.
func (e *entry) raiseFloor(floor uint64) {
	switch {
	case floor >= e.top:
		e.floor = floor
		e.setRuns(nil)
	case floor > e.floor:
		e.set = e.set.above(e.floor, floor)
		e.floor = floor
	}
}

// maxReusedSetBytes is the largest buffer of encoded sequence numbers that is reused when they are re-encoded.
const maxReusedSetBytes = 64

// setRuns replaces the tracked sequence numbers with the given runs, which must be above the producer's low
// watermark.
func (e *entry) setRuns(runs []run) {
	if cap(e.set) > maxReusedSetBytes {
		e.set = nil
	}
	e.set, e.top, e.next = appendRuns(e.set[:0], e.floor, Place{}, runs), e.floor, Place{}
	e.updateTop(runs)
}

// updateTop caches the highest sequence number in the given runs, and the log location after its record.
func (e *entry) updateTop(runs []run) {
	if n := len(runs); n > 0 {
		e.top = runs[n-1].end()
		e.next = runs[n-1].at(e.top + 1)
	}
}

// add inserts runs of consecutive sequence numbers into the entry's set of appended ones.
func (e *entry) add(runs []run) {
	if first := &runs[0]; first.first <= e.top || first.first == e.top+1 && first.place == e.next {
		e.setRuns(union(e.runs(), runs))
		return
	}
	e.set = appendRuns(e.set, e.top, e.next, runs)
	e.updateTop(runs)
}

func (e *entry) runs() []run { return e.set.decode(e.floor) }

// joinEntries merges a producer's deduplication state for adjacent key ranges, in place, if it is identical and
// they lie within the batch's key range. This removes the extra entries that a range merge leaves behind.
//
// A client switches to the merged key range only when it has no batch outstanding, so its new low watermark
// covers all earlier sequence numbers and the entries become equal. Entries with different sequence numbers
// stay separate even if their low watermarks match, because a record in one key range implies nothing about
// earlier records in the other.
func joinEntries(entries []entry, h *batch.Producer) []entry {
	joined := entries[:0]
	for _, e := range entries {
		if n := len(joined); n > 0 && e.inside(h) && joined[n-1].inside(h) &&
			joined[n-1].floor == e.floor && bytes.Equal(joined[n-1].set, e.set) {
			joined[n-1].keyRange.Last = e.keyRange.Last
			continue
		}
		joined = append(joined, e)
	}
	return joined
}

// next returns a producer's per-key-range entries, prepared for adding a batch with fields h. It splits them at
// the bounds of the batch's key range, raises their low watermarks to the batch's, and merges neighbours that
// have become equal.
func (s *State) next(p *producer, h *batch.Producer) []entry {
	entries := splitEntries(s.session(p, h.Session), h)
	for i := range entries {
		entries[i].raiseFloor(entries[i].floorAfter(h))
	}
	return joinEntries(entries, h)
}

// check returns an error if a batch's producer fields and records are inconsistent.
func (s *State) check(h *batch.Producer, records []Record) error {
	if len(records) == 0 || records[0].Sequence != h.First {
		return fmt.Errorf("the first record of a producer's batch must have sequence %d, as declared in the batch", h.First)
	}
	if h.Floor > h.Prev || h.Prev >= h.First {
		return fmt.Errorf("producer sequences must satisfy floor <= prev < first, got floor (low watermark) %d, prev (previous record) %d and first %d", h.Floor, h.Prev, h.First)
	}
	for i, r := range records {
		if i > 0 && r.Sequence <= records[i-1].Sequence {
			return fmt.Errorf("sequence %d must be greater than the previous sequence %d", r.Sequence, records[i-1].Sequence)
		}
		if !s.keyRange.Contains(r.Position) || !h.KeyRange.Contains(r.Position) {
			return fmt.Errorf("the key of the record with sequence %d hashes to %016x, which must be within both the batch's key range %s and the log's key range %s",
				r.Sequence, uint64(r.Position), h.KeyRange, s.keyRange)
		}
	}
	return nil
}
