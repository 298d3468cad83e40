package keytable

import (
	"fmt"
	"iter"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
)

// Index is what a range knows of its keys. It is not safe for concurrent use.
type Index struct {
	id       ident.RangeID
	keyRange keyspace.KeyRange
	reading  Reading
	table    *Table // of the committed log
	extents  []Extent
	// dropped is how many extents there were before the first that is kept.
	dropped uint32
	// replaced is for the first extents.
	replaced []replaced
	clock    ident.Timestamp // of the committed log
	tail     tail
	// prefetched is the number behind the changes of the tail that Commit has prefetched.
	prefetched int
	// told is the last place that a control record of Emptied's has named.
	told Place
	// unswept says that the table has keys that are not the range's any more,
	// from the key sweep on.
	unswept bool
	sweep   []byte
	// part are the keys that it has, see Parts.
	part stretch
	// before and next are what the reading is shown, here so that they are not allocated for each record.
	before, next Entry
}

// New is the index of a range of which nothing has been replayed.
func New(id ident.RangeID, keyRange keyspace.KeyRange, r Reading) *Index {
	return &Index{id: id, keyRange: keyRange, reading: r, table: NewTable(), tail: newTail()}
}

// Memory is about how many bytes the committed part of the index takes.
func (x *Index) Memory() int64 { return x.table.Memory() }

// Clock is the log clock: the greatest append time in the committed log. The log
// of a child begins no earlier.
func (x *Index) Clock() ident.Timestamp { return x.clock }

// AppendedClock is the log clock with what is not committed yet.
func (x *Index) AppendedClock() ident.Timestamp {
	if n := len(x.tail.batches); n > 0 {
		return x.tail.batches[n-1].clock
	}
	return x.clock
}

// End is the end of the log with what is not committed yet. What an answer
// from Latest says holds when the log is committed up to here (I13).
func (x *Index) End() ident.Offset {
	if n := len(x.tail.batches); n > 0 {
		return x.tail.batches[n-1].end
	}
	if n := len(x.extents); n > 0 {
		return x.extents[n-1].End
	}
	return 0
}

// Head is the version of the next record, and zero while something is not committed. As long as it stays, no key has changed.
func (x *Index) Head() Version {
	if len(x.tail.batches) > 0 || len(x.extents) == 0 {
		return Version{}
	}
	last := &x.extents[len(x.extents)-1]
	return Version{last.Epoch, last.End}
}

// Append takes the batch that r was reset to: it was appended, and may be
// discarded again. It reads r to its end.
func (x *Index) Append(r *batch.Reader) error {
	h := r.Header()
	if err := x.follows(h); err != nil {
		return err
	}
	f := flight{base: h.Base, end: h.End(), bytes: h.Size, clock: max(x.AppendedClock(), h.AppendTime)}
	for r.Next() {
		v := r.Record()
		x.mark(h, v, &f)
		if x.concerns(h, v) {
			at := keyspace.PositionOf(v.Key)
			if x.before, x.next = (Entry{}), x.entry(h, v); !x.reading.Replaces(v) {
				x.before = x.latest(v.Key, at)
			}
			record := x.next.spot()
			x.tail.change(change{key: v.Key, at: at, record: record, entry: x.reading.Next(&x.before, &x.next, v)})
		}
	}
	x.tail.close(f)
	return r.Err()
}

// Replay takes the committed batch that r was reset to, as Append and Commit do.
func (x *Index) Replay(r *batch.Reader) error {
	h := r.Header()
	if len(x.tail.batches) > 0 {
		return fmt.Errorf("%w: a committed batch at %d behind others that are not", ErrLog, h.Base)
	}
	if err := x.follows(h); err != nil {
		return err
	}
	f := flight{base: h.Base, end: h.End(), bytes: h.Size, clock: max(x.clock, h.AppendTime)}
	for r.Next() {
		v := r.Record()
		x.mark(h, v, &f)
		if x.concerns(h, v) {
			p := x.table.Set(v.Key, keyspace.PositionOf(v.Key))
			x.before, x.next = x.seen(p), x.entry(h, v)
			record := x.next.spot()
			x.apply(p, record, x.reading.Next(&x.before, &x.next, v))
		}
	}
	x.passed(f)
	return r.Err()
}

// Commit says that the log is committed up to an offset. Seen, if not nil, is
// told each change in its order.
func (x *Index) Commit(to ident.Offset, seen func(key string, e *Entry)) {
	for len(x.tail.batches) > 0 && x.tail.batches[0].end <= to {
		first, ahead := x.tail.first, x.tail.changes // also of later batches, which may have a change each
		f, changes := x.tail.pop()
		for i := range changes {
			c := &changes[i]
			if first+i >= x.prefetched && i+1 < len(ahead) && ahead[i+1].at != c.at {
				x.Prefetch(len(ahead)-i, func(n int) []byte { return ahead[i+n].key })
				x.prefetched = first + min(i+PrefetchKeys, len(ahead))
			}
			x.apply(x.table.Set(c.key, c.at), c.record, c.entry)
			if seen != nil {
				seen(string(c.key), &c.entry)
			}
		}
		x.passed(f)
	}
}

// Discard takes back what was appended at an offset and behind it, because it
// left the log again uncommitted.
func (x *Index) Discard(from ident.Offset) { x.tail.discard(from) }

// Latest gives the entry of a key with what is not committed yet, which is what
// conditions and adds see (K7). It is zero if there is none; a deleted or dead
// one is there.
func (x *Index) Latest(key []byte) Entry { return x.latest(key, keyspace.PositionOf(key)) }

func (x *Index) latest(key []byte, at ident.Position) Entry {
	if e, ok := x.tail.latest(key, at); ok {
		return e
	}
	return x.get(key, at)
}

// Get gives the entry of a key in the committed log, as Latest does.
func (x *Index) Get(key []byte) Entry { return x.get(key, keyspace.PositionOf(key)) }

func (x *Index) get(key []byte, at ident.Position) Entry {
	if !x.keyRange.Contains(at) {
		return Entry{} // what an unswept table says of it is of no use
	}
	return x.seen(x.table.Get(key, at))
}

// seen is an entry of the table, zero if what it stood for has left the log.
func (x *Index) seen(p *Entry) Entry {
	if p == nil || p.Version == (Version{}) || x.extentOf(p).Gone {
		return Entry{}
	}
	e := *p
	e.keyEnd = 0
	return e
}

// concerns says whether a record changes a key of the range. Keys of its own log
// lie in its key range.
func (x *Index) concerns(h *batch.Header, v *batch.View) bool {
	return h.Kind != batch.Control && v.Key != nil && x.reading.Takes(v.Kind) && x.part.has(v.Key) &&
		(x.extents[len(x.extents)-1].Range == x.id || x.keyRange.Contains(keyspace.PositionOf(v.Key)))
}

// entry is that of a record which stands at the end of the log.
func (x *Index) entry(h *batch.Header, v *batch.View) Entry {
	n := len(x.extents) - 1
	return Entry{
		Version: VersionOf(h, v), extent: x.dropped + uint32(n), behind: uint32(v.Offset - x.extents[n].Base),
		Size: uint32(recordSize + len(v.Key) + len(v.Value)),
	}
}

// recordSize is about what a record takes beside its key and its value.
const recordSize = 12

// apply changes an entry of the table to what a committed record has made of it.
func (x *Index) apply(p *Entry, record spot, e Entry) {
	if e.spot() != record {
		x.replace(record)
	}
	x.put(p, e)
}

// put changes an entry of the table.
func (x *Index) put(p *Entry, e Entry) {
	if p.Size > 0 && p.spot() != e.spot() {
		x.replace(p.spot())
	}
	x.count(p, -1)
	x.count(&e, 1)
	e.keyEnd = p.keyEnd
	*p = e
}

// From goes over the keys of the committed log from one on, in their order,
// deleted and dead ones included. The index is not to be written to meanwhile.
func (x *Index) From(key []byte) iter.Seq2[[]byte, Entry] {
	return func(yield func([]byte, Entry) bool) {
		for key, p := range x.table.From(key) {
			if x.unswept && !x.keyRange.Contains(keyspace.PositionOf(key)) {
				continue
			}
			if e := x.seen(p); e.Version != (Version{}) && !yield(key, e) {
				return
			}
		}
	}
}
