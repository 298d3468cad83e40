package keyindex

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

// Extent is the index's record of one segment, which belongs to one range and one epoch.
type Extent struct {
	Range ident.RangeID
	// KeyRange is the part of the keyspace covered by the range that the segment belongs to.
	KeyRange keyspace.KeyRange
	Epoch    ident.Epoch
	// Base and End delimit the committed offsets, [Base, End).
	Base, End ident.Offset
	// Floor, if it is above Base, is the first offset that has not been trimmed; see Index.RaiseFloor.
	Floor ident.Offset
	// Bytes is the size of the committed batches.
	Bytes uint64
	// EvictionBytes is the part of Bytes in batches that only evict keys.
	EvictionBytes uint64
	// LastTime is the highest append time in the log up to the segment's last batch.
	LastTime ident.Timestamp
	// Live is the approximate size in bytes of the segment's records that the key index still points to, and
	// Keys is the number of their keys. For a segment inherited from a parent range, both may be too high until
	// Sweep has removed the keys of other ranges.
	Live, Keys uint64
	// Expiring is the part of Live and Keys that has an expiry.
	Expiring Expiring
	// Obsolete is the earliest log time at which one of the segment's records was deleted or overwritten, or expires.
	// It is zero if there is none.
	Obsolete ident.Timestamp
	// Emptied is set once compaction has copied all of the segment's live records, and a committed control
	// record in this range's own log states so. See Index.EmptiedRecord.
	Emptied bool
	// Gone is set once the segment has been trimmed.
	Gone bool
}

// BeginExtent starts a new segment, identified by the Range, KeyRange, Epoch and Base of e. Segments must be
// added in order of range ID, which puts parents first, and then of offset. All earlier appends must have been
// committed or discarded. An empty last segment of the same range is replaced.
func (x *Index) BeginExtent(e Extent) error {
	n := len(x.extents)
	if n > 0 && x.extents[n-1].Range == e.Range && x.extents[n-1].End == x.extents[n-1].Base {
		n--
	}
	if len(x.tail.batches) > 0 || n > 0 && x.extents[n-1].compare(&e) >= 0 {
		return fmt.Errorf("%w: the segment at offset %d of range %v does not follow the last indexed segment, or the index has uncommitted batches", ErrLog, e.Base, e.Range)
	}
	x.extents = x.extents[:n]
	x.extents = append(x.extents, Extent{Range: e.Range, KeyRange: e.KeyRange, Epoch: e.Epoch, Base: e.Base, End: e.Base})
	return nil
}

// compare orders segments by range ID and offset. A child range has a higher ID than its parents.
func (e *Extent) compare(f *Extent) int {
	return cmp.Or(cmp.Compare(e.Range, f.Range), cmp.Compare(e.Base, f.Base))
}

// checkContiguous returns ErrLog unless the batch directly continues the last segment and fits into it.
func (x *Index) checkContiguous(h *batch.Header) error {
	n := len(x.extents)
	if n == 0 || x.extents[n-1].Epoch != h.Epoch || x.End() != h.Base {
		return fmt.Errorf("%w: batch of epoch %d at offset %d does not follow the indexed end %d", ErrLog, h.Epoch, h.Base, x.End())
	}
	if h.End()-x.extents[n-1].Base > 1<<32-1 {
		return fmt.Errorf("%w: segment has more than 2^32 records", ErrLog)
	}
	return nil
}

// commitBatch accounts for a committed batch. It updates the last segment's size and end offset, the highest
// append time, and the recorded progress of compaction.
func (x *Index) commitBatch(f pendingBatch) {
	e := &x.extents[len(x.extents)-1]
	e.End, e.LastTime, x.clock = f.end, f.clock, f.clock
	e.Bytes += uint64(f.bytes)
	if f.evictions == int(f.end-f.base) {
		e.EvictionBytes += uint64(f.bytes)
	}
	if x.copiedThrough.before(f.copiedThrough) {
		x.copiedThrough = f.copiedThrough
	}
	if f.through != (Place{}) {
		x.markEmptied(f.through)
	}
}

// account adds an index entry to its segment's counts of live bytes and live keys if sign is 1, and subtracts
// it if sign is -1.
func (x *Index) account(e *Entry, sign int) {
	if e.Size == 0 {
		return
	}
	if in := x.extentOf(e); !in.Gone {
		in.Live += uint64(sign * int(e.Size))
		in.Keys += uint64(sign)
		in.Expiring.account(e, sign)
	}
}

// extentOf returns the segment that contains the record that an index entry points to.
func (x *Index) extentOf(e *Entry) *Extent {
	if e.extent < x.dropped {
		return &Extent{Gone: true}
	}
	return &x.extents[e.extent-x.dropped]
}

// trimmed reports whether an index entry points to a record that has left the log.
func (x *Index) trimmed(e *Entry) bool {
	in := x.extentOf(e)
	return in.Gone || in.Base+ident.Offset(e.relOffset) < in.Floor
}

// dropGoneExtents removes trimmed segments from the front of the index's segment list. No index entry may refer
// to them any more.
func (x *Index) dropGoneExtents() {
	n := 0
	for n < len(x.extents)-1 && x.extents[n].Gone {
		n++
	}
	x.extents, x.dropped = slices.Delete(x.extents, 0, n), x.dropped+uint32(n)
	x.replaced = slices.Delete(x.replaced, 0, min(n, len(x.replaced)))
}

// PlaceOf returns the location of an entry's record.
func (x *Index) PlaceOf(e *Entry) Place {
	at := x.extentOf(e)
	return Place{at.Range, at.Base + ident.Offset(e.relOffset)}
}

// PlaceOfVersion returns the original location of a version of a key, if that is still in the log. Versions
// come from clients, so the record there may have a different key.
func (x *Index) PlaceOfVersion(key []byte, v Version) (Place, bool) {
	at := keyspace.PositionOf(key)
	for i := range x.extents {
		e := &x.extents[i]
		if !e.Gone && e.Epoch == v.Epoch && max(e.Base, e.Floor) <= v.Offset && v.Offset < e.End && e.KeyRange.Contains(at) {
			return Place{e.Range, v.Offset}, true
		}
	}
	return Place{}, false
}

// Extents returns the segments that have not been trimmed, oldest first.
func (x *Index) Extents() []Extent {
	left := slices.DeleteFunc(slices.Clone(x.extents), func(e Extent) bool { return e.Gone })
	slices.SortFunc(left, func(a, b Extent) int { return a.compare(&b) })
	return x.discountExpired(left)
}

// Trimmable returns the segments that this index no longer needs, oldest first. A segment may be deleted once
// it is trimmable in every descendant of its range.
//
// Compaction does not copy tombstones and expired records. They must stay until all older records of their key,
// including copies, are gone, or a replay would bring the key back (K3). Those records all come earlier in the
// log. The log is therefore trimmed only from its start, and a range only after its ancestors.
func (x *Index) Trimmable() []Extent {
	left := x.Extents()
	for i := range left {
		if left[i].Keys > 0 || !left[i].Emptied || left[i].Range != left[0].Range || i == len(left)-1 {
			return left[:i]
		}
	}
	return nil
}

// Trim records that the log of the given range was trimmed up to an offset. Sweep later frees the index entries
// that point to the trimmed records.
func (x *Index) Trim(id ident.RangeID, to ident.Offset) {
	for i := range x.extents {
		if e := &x.extents[i]; e.Range == id && e.End <= to && i < len(x.extents)-1 && !e.Gone {
			e.Gone, e.Live, e.Keys = true, 0, 0
			x.unswept, x.sweep = true, nil
		}
	}
}

// RaiseFloor records that the given range's records before an offset were removed, although their segment may remain.
// Lookups no longer find them, and Sweep frees their index entries.
func (x *Index) RaiseFloor(id ident.RangeID, to ident.Offset) {
	for i := range x.extents {
		if e := &x.extents[i]; e.Range == id && !e.Gone && max(e.Base, e.Floor) < to {
			e.Floor = to
			x.unswept, x.sweep = true, nil
		}
	}
}
