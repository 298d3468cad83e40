package keyindex

import (
	"fmt"
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

// Index is the key index of one range. It is not safe for concurrent use.
type Index struct {
	id        ident.RangeID
	keyRange  keyspace.KeyRange
	semantics Semantics
	table     *Table // committed entries
	extents   []Extent
	// dropped is the number of trimmed segments that have been removed from the front of the index's segment
	// list.
	dropped uint32
	// replaced holds bitmaps of the overwritten records in the oldest few segments, which compaction can skip.
	replaced []replaced
	clock    ident.Timestamp // the highest append time in the committed log
	// lastExpiry is at least the latest expiry of any committed entry.
	lastExpiry ident.Timestamp
	purge      purge
	eviction   eviction
	tail       tail
	// prefetched is the sequence number of the first uncommitted change whose index entry has not yet been
	// prefetched into the CPU cache.
	prefetched int
	// copiedThrough is the log location up to which compaction has copied all live records. It comes from the
	// committed control records in this range's log and its ancestors' logs; see EmptiedRecord.
	copiedThrough Place
	// unswept is set while the index may still contain keys that were trimmed or belong to another range. The
	// "sweep" field is the key at which Sweep resumes removing them.
	unswept bool
	sweep   []byte
	// foreignBytes estimates the memory of the keys of another range that Sweep has yet to remove. The other range counts
	// them, since it shares them.
	foreignBytes int64
	// part is the interval of keys that this index handles when several indexes replay one log in parallel; see
	// Parts.
	part keySpan
	// before and next hold a key's old and new entry while a record is applied. They are fields to avoid an
	// allocation per record.
	before, next Entry
}

// New returns an empty index for a range.
func New(id ident.RangeID, keyRange keyspace.KeyRange, r Semantics) *Index {
	return &Index{id: id, keyRange: keyRange, semantics: r, table: NewTable(), tail: newTail()}
}

// Memory returns the approximate size of the committed entries, in bytes.
func (x *Index) Memory() int64 { return max(x.table.Memory()-x.foreignBytes, 0) }

// Clock returns the log clock, which is the highest append time in the committed log. A child range starts with
// its parents' clock.
func (x *Index) Clock() ident.Timestamp { return x.clock }

// AppendedClock is like Clock, but includes uncommitted batches.
func (x *Index) AppendedClock() ident.Timestamp {
	if n := len(x.tail.batches); n > 0 {
		return x.tail.batches[n-1].clock
	}
	return x.clock
}

// End returns the end offset of the log, including uncommitted batches. A lookup that includes uncommitted
// changes (see Latest) may be shown to a client only once the log is committed up to this offset, because those
// changes could still be lost (I13).
func (x *Index) End() ident.Offset {
	if n := len(x.tail.batches); n > 0 {
		return x.tail.batches[n-1].end
	}
	if n := len(x.extents); n > 0 {
		return x.extents[n-1].End
	}
	return 0
}

// Head returns the version that the next record will get, or zero if there are uncommitted batches. As long as
// it returns the same nonzero version, no key has changed.
func (x *Index) Head() Version {
	if len(x.tail.batches) > 0 {
		return Version{}
	}
	return x.CommittedHead()
}

// Append adds the batch in r as uncommitted, to be followed by Commit or Discard. It consumes r.
func (x *Index) Append(r *batch.Reader) error {
	h := r.Header()
	if err := x.checkContiguous(h); err != nil {
		return err
	}
	f := pendingBatch{base: h.Base, end: h.End(), bytes: h.Size, clock: max(x.AppendedClock(), h.AppendTime)}
	for r.Next() {
		v := r.Record()
		x.noteControlRecord(h, v, &f)
		if IsEviction(v) {
			f.evictions++
		}
		if x.affectsIndex(h, v) {
			at := keyspace.PositionOf(v.Key)
			if x.before, x.next = (Entry{}), x.newEntry(h, v); !x.semantics.Replaces(v) {
				x.before = x.latest(v.Key, at)
			}
			record := x.next.pos()
			x.tail.addChange(change{key: v.Key, at: at, record: record, entry: x.semantics.Next(&x.before, &x.next, v)})
		}
	}
	x.tail.finishBatch(f)
	return r.Err()
}

// Replay adds the committed batch in r, like Append followed by Commit. There must be no uncommitted batches.
func (x *Index) Replay(r *batch.Reader) error {
	h := r.Header()
	if len(x.tail.batches) > 0 {
		return fmt.Errorf("%w: committed batch at offset %d follows uncommitted batches", ErrLog, h.Base)
	}
	if err := x.checkContiguous(h); err != nil {
		return err
	}
	f := pendingBatch{base: h.Base, end: h.End(), bytes: h.Size, clock: max(x.clock, h.AppendTime)}
	for r.Next() {
		v := r.Record()
		x.noteControlRecord(h, v, &f)
		if IsEviction(v) {
			f.evictions++
		}
		if x.affectsIndex(h, v) {
			p := x.table.Set(v.Key, keyspace.PositionOf(v.Key))
			x.before, x.next = x.loadEntry(p), x.newEntry(h, v)
			record := x.next.pos()
			x.apply(v.Key, p, record, x.semantics.Next(&x.before, &x.next, v), f.clock)
		}
	}
	x.commitBatch(f)
	return r.Err()
}

// Commit applies the uncommitted batches that end at or before the given offset. If the callback is not nil, it
// is called for each change, in log order.
func (x *Index) Commit(to ident.Offset, seen func(key string, e *Entry)) {
	for len(x.tail.batches) > 0 && x.tail.batches[0].end <= to {
		first, ahead := x.tail.first, x.tail.changes // prefetch across batch boundaries, since batches may be tiny
		f, changes := x.tail.pop()
		for i := range changes {
			c := &changes[i]
			if first+i >= x.prefetched && i+1 < len(ahead) && ahead[i+1].at != c.at {
				x.Prefetch(len(ahead)-i, func(n int) []byte { return ahead[i+n].key })
				x.prefetched = first + min(i+PrefetchKeys, len(ahead))
			}
			x.apply(c.key, x.table.Set(c.key, c.at), c.record, c.entry, f.clock)
			if seen != nil {
				seen(string(c.key), &c.entry)
			}
		}
		x.commitBatch(f)
	}
}

// Discard rolls back the uncommitted batches at and after an offset, when the log is truncated.
func (x *Index) Discard(from ident.Offset) { x.tail.discard(from) }

// Latest returns a key's index entry including uncommitted changes, which conditional writes and counter
// increments must see (K7). It returns the zero Entry for an unknown key. Deleted and expired entries are
// returned too, until they are purged; see Entry.Live.
func (x *Index) Latest(key []byte) Entry { return x.latest(key, keyspace.PositionOf(key)) }

func (x *Index) latest(key []byte, at ident.Position) Entry {
	if e, ok := x.tail.latest(key, at); ok {
		return e
	}
	return x.get(key, at)
}

// Get is like Latest, but sees only committed changes.
func (x *Index) Get(key []byte) Entry { return x.get(key, keyspace.PositionOf(key)) }

func (x *Index) get(key []byte, at ident.Position) Entry {
	if !x.keyRange.Contains(at) {
		return Entry{} // after a split, the table may still hold keys of the other child
	}
	return x.loadEntry(x.table.Get(key, at))
}

// loadEntry returns a copy of a table entry, or the zero Entry if p is nil or its record was trimmed.
func (x *Index) loadEntry(p *Entry) Entry {
	if p == nil || p.Version == (Version{}) || x.trimmed(p) {
		return Entry{}
	}
	e := *p
	e.keyEnd = 0
	return e
}

// affectsIndex reports whether a record changes a key of this index. Only records of ancestor ranges can be
// outside the key range, so only their keys are hashed.
func (x *Index) affectsIndex(h *batch.Header, v *batch.View) bool {
	return h.Kind != batch.Control && v.Key != nil && x.semantics.Accepts(v.Kind) && x.part.has(v.Key) &&
		(x.extents[len(x.extents)-1].Range == x.id || x.keyRange.Contains(keyspace.PositionOf(v.Key)))
}

// newEntry returns an index entry that points to a record of the newest segment.
func (x *Index) newEntry(h *batch.Header, v *batch.View) Entry {
	n := len(x.extents) - 1
	return Entry{
		Version: VersionOf(h, v), extent: x.dropped + uint32(n), relOffset: uint32(v.Offset - x.extents[n].Base),
		Size: uint32(recordSize + len(v.Key) + len(v.Value)),
	}
}

// recordSize is the approximate size of a stored record, excluding its key and value.
const recordSize = 12

// apply overwrites the table entry p with e, the key's new state after a record committed at the given log time. If e
// does not point to that record, the record is marked as garbage so that compaction skips it.
func (x *Index) apply(key []byte, p *Entry, record recordPos, e Entry, at ident.Timestamp) {
	x.noteObsolete(p, &e, record, at)
	if e.Version == (Version{}) {
		x.markReplaced(record)
		x.forget(key, p)
		return
	}
	if e.pos() != record {
		x.markReplaced(record)
	}
	x.put(p, e)
}

// put overwrites a key's index entry. It updates the segments' counts of live bytes and keys, and the bitmaps
// of overwritten records that compaction can skip.
func (x *Index) put(p *Entry, e Entry) {
	if p.Size > 0 && p.pos() != e.pos() {
		x.markReplaced(p.pos())
	}
	x.account(p, -1)
	x.account(&e, 1)
	x.lastExpiry = max(x.lastExpiry, e.Expiry)
	x.purge.noteExpiry(&e)
	e.keyEnd = p.keyEnd
	*p = e
}

// From iterates in key order over the committed entries at or after key, including deleted and expired ones.
// The index must not be modified during the iteration.
func (x *Index) From(key []byte) iter.Seq2[[]byte, Entry] {
	return func(yield func([]byte, Entry) bool) {
		for key, p := range x.table.From(key) {
			if x.unswept && !x.keyRange.Contains(keyspace.PositionOf(key)) {
				continue
			}
			if e := x.loadEntry(p); e.Version != (Version{}) && !yield(key, e) {
				return
			}
		}
	}
}
