package keytable

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
)

// Extent is a stretch of the log of a range under one epoch: a segment.
type Extent struct {
	Range ident.RangeID
	// KeyRange is that of the extent's range.
	KeyRange keyspace.KeyRange
	Epoch    ident.Epoch
	// Base and End are its offsets as far as they are committed.
	Base, End ident.Offset
	// Bytes are those of its batches.
	Bytes uint64
	// LastTime is the log clock at the last of them.
	LastTime ident.Timestamp
	// Live is about how many of them the index still needs, for how many Keys.
	// Of an extent that was inherited it may be too much until Sweep is done.
	Live, Keys uint64
	// Emptied says that a committed control record of the range's own log tells so,
	// see Emptied.
	Emptied bool
	// Gone says that it has left the log.
	Gone bool
}

// Begin begins a segment, of which Range, KeyRange, Epoch and Base say which. They
// come in the order of their ranges, which is that of the lineage, and of their
// offsets, and what was appended before is committed or discarded. One without
// records is replaced by the next.
func (x *Index) Begin(e Extent) error {
	n := len(x.extents)
	if n > 0 && x.extents[n-1].Range == e.Range && x.extents[n-1].End == x.extents[n-1].Base {
		n--
	}
	if len(x.tail.batches) > 0 || n > 0 && x.extents[n-1].compare(&e) >= 0 {
		return fmt.Errorf("%w: a segment at %d of %v", ErrLog, e.Base, e.Range)
	}
	x.extents = x.extents[:n]
	x.extents = append(x.extents, Extent{Range: e.Range, KeyRange: e.KeyRange, Epoch: e.Epoch, Base: e.Base, End: e.Base})
	return nil
}

// compare orders extents: ranges are numbered behind those that they continue.
func (e *Extent) compare(f *Extent) int {
	return cmp.Or(cmp.Compare(e.Range, f.Range), cmp.Compare(e.Base, f.Base))
}

// follows says whether a batch continues the log.
func (x *Index) follows(h *batch.Header) error {
	n := len(x.extents)
	if n == 0 || x.extents[n-1].Epoch != h.Epoch || x.End() != h.Base {
		return fmt.Errorf("%w: a batch of epoch %d at %d behind %d", ErrLog, h.Epoch, h.Base, x.End())
	}
	if h.End()-x.extents[n-1].Base > 1<<32-1 {
		return fmt.Errorf("%w: a segment of more than 2^32 records", ErrLog)
	}
	return nil
}

// passed counts a committed batch.
func (x *Index) passed(f flight) {
	e := &x.extents[len(x.extents)-1]
	e.End, e.LastTime, x.clock = f.end, f.clock, f.clock
	e.Bytes += uint64(f.bytes)
	if x.told.before(f.told) {
		x.told = f.told
	}
	if f.through != (Place{}) {
		x.emptied(f.through)
	}
}

// count adds a live entry to its extent, or takes it away.
func (x *Index) count(e *Entry, sign int) {
	if e.Size == 0 {
		return
	}
	if in := x.extentOf(e); !in.Gone {
		in.Live += uint64(sign * int(e.Size))
		in.Keys += uint64(sign)
	}
}

// extentOf is the extent in which the record of an entry stands.
func (x *Index) extentOf(e *Entry) *Extent {
	if e.extent < x.dropped {
		return &Extent{Gone: true}
	}
	return &x.extents[e.extent-x.dropped]
}

// drop forgets the first extents if they have left the log, and no entry names them.
func (x *Index) drop() {
	n := 0
	for n < len(x.extents)-1 && x.extents[n].Gone {
		n++
	}
	x.extents, x.dropped = slices.Delete(x.extents, 0, n), x.dropped+uint32(n)
	x.replaced = slices.Delete(x.replaced, 0, min(n, len(x.replaced)))
}

// PlaceOf is where the record of an entry stands.
func (x *Index) PlaceOf(e *Entry) Place {
	at := x.extentOf(e)
	return Place{at.Range, at.Base + ident.Offset(e.behind)}
}

// PlaceOfVersion is where an older version of a key stands, if that is still in
// the log. Versions come from users: the record there may have another key.
func (x *Index) PlaceOfVersion(key []byte, v Version) (Place, bool) {
	at := keyspace.PositionOf(key)
	for i := range x.extents {
		e := &x.extents[i]
		if !e.Gone && e.Epoch == v.Epoch && e.Base <= v.Offset && v.Offset < e.End && e.KeyRange.Contains(at) {
			return Place{e.Range, v.Offset}, true
		}
	}
	return Place{}, false
}

// Extents gives what is left of the log, in the order of Begin.
func (x *Index) Extents() []Extent {
	left := slices.DeleteFunc(slices.Clone(x.extents), func(e Extent) bool { return e.Gone })
	slices.SortFunc(left, func(a, b Extent) int { return a.compare(&b) })
	return left
}

// Free gives the extents that may leave the log, from the oldest on. A segment
// goes when every range that continues its own has named it.
//
// A record that deletes its key, or has expired, is not copied. It has to stay
// until no older one of the key is left, copies included (K3), and all of those
// stand before it. So the log goes from its beginning only, and that of a range
// not before those that it continues are gone.
func (x *Index) Free() []Extent {
	left := x.Extents()
	for i := range left {
		if left[i].Keys > 0 || !left[i].Emptied || left[i].Range != left[0].Range || i == len(left)-1 {
			return left[:i]
		}
	}
	return nil
}

// Trim says that the log of a range has lost what is before an offset.
func (x *Index) Trim(id ident.RangeID, to ident.Offset) {
	for i := range x.extents {
		if e := &x.extents[i]; e.Range == id && e.End <= to && i < len(x.extents)-1 && !e.Gone {
			e.Gone, e.Live, e.Keys = true, 0, 0
			x.unswept, x.sweep = true, nil
		}
	}
}
