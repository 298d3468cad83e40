package keytable

import (
	"encoding/binary"
	"errors"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/varint"
)

// Oldest gives the extent that compaction is to empty next: the first one that
// the index needs, and false if that is the one which still grows, or Sweep has to
// be called before it is known.
func (x *Index) Oldest() (Extent, bool) {
	if x.unswept {
		return Extent{}, false
	}
	left := x.Extents()
	for i := range left {
		if left[i].Keys > 0 {
			return left[i], i < len(left)-1
		}
	}
	return Extent{}, false
}

// Usage is how many bytes the log has, and about how many of them compaction
// would leave.
func (x *Index) Usage() (all, live uint64) {
	for _, e := range x.Extents() {
		all += e.Bytes
		live += e.Live
	}
	return all, live
}

// restateStep is how many records one Restate looks at.
const restateStep = 1000

// Source goes through a committed batch of an extent that is to be emptied.
type Source struct {
	id     ident.RangeID
	reader batch.Reader
	held   bool // the reader's record is still to be looked at
}

// Reset begins a batch of a range. It does what takes long, checksums and
// decompression, and needs no lock.
func (s *Source) Reset(id ident.RangeID, stored []byte) error {
	s.id, s.held = id, false
	return s.reader.Reset(stored)
}

// Compression is that of the batch.
func (s *Source) Compression() batch.Compression { return s.reader.Header().Compression }

// End is the offset behind the batch.
func (s *Source) End() ident.Offset { return s.reader.Header().End() }

// Restate adds to b, which is of kind restated, copies of the records of s that
// are still the newest of their keys, as add makes them, until b has a budget of
// bytes or many records were looked at, so that a lock is held for a moment only.
// It says whether s has more. What b has then is to be appended before
// anything else: it is the truth as of End, and a put that slips in between
// would be followed by its predecessor (K2).
func (x *Index) Restate(s *Source, b *batch.Builder, budget int, add func(*Entry, *batch.View) error) (more bool, err error) {
	replaced, base := x.replacedAt(Place{s.id, s.reader.Header().Base})
	for looked := 0; s.held || s.reader.Next(); looked++ {
		if looked == restateStep {
			s.held = true
			return true, nil
		}
		s.held = false
		v := s.reader.Record()
		if s.reader.Header().Kind == batch.Control || v.Key == nil || replaced.has(v.Offset-base) {
			continue
		}
		e := x.Latest(v.Key)
		if e.Size == 0 || x.PlaceOf(&e) != (Place{s.id, v.Offset}) {
			continue
		}
		if e.Expired(x.clock) {
			x.retire(v.Key)
			continue
		}
		s.held = b.Count() > 0 && b.Size() >= budget
		if !s.held {
			err = add(&e, v)
			s.held = errors.Is(err, batch.ErrFull)
		}
		if s.held || err != nil {
			if s.held {
				err = nil
			}
			return s.held, err
		}
	}
	return false, s.reader.Err()
}

// retire notes that a key has nothing worth a copy.
func (x *Index) retire(key []byte) {
	p := x.table.Set(key, keyspace.PositionOf(key))
	e := *p
	e.Size = 0
	x.put(p, e)
}

// throughKey is the key of the control records that Emptied makes.
const throughKey = "restated-through"

// Emptied gives a control record, if one is due: all that was worth a copy up to
// a place has one, and that is committed. It is appended like any batch. A segment
// leaves the log only after it, since readers that find a gap there know by it how
// far to look for copies (K5).
//
// Only records in the range's own log count: each child says anew what it has
// copied of its parents' logs.
func (x *Index) Emptied() (batch.Record, bool) {
	var end Place
	for left := x.Extents(); len(left) > 1 && left[0].Keys == 0; left = left[1:] {
		if !left[0].Emptied {
			end = Place{left[0].Range, left[0].End}
		}
	}
	value := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(end.Range)), uint64(end.Offset))
	return batch.Record{Key: []byte(throughKey), Value: value}, end != Place{}
}

// through reads what Emptied made.
func through(v *batch.View) (Place, bool) {
	if string(v.Key) != throughKey {
		return Place{}, false
	}
	in := varint.Scanner{Rest: v.Value}
	p := Place{ident.RangeID(in.Uvarint()), ident.Offset(in.Uvarint())}
	return p, !in.Bad && len(in.Rest) == 0
}

// mark notes what a control record says. Only those of the range's own log have extents
// emptied.
func (x *Index) mark(h *batch.Header, v *batch.View, f *flight) {
	if h.Kind != batch.Control {
		return
	}
	if end, ok := through(v); ok {
		f.told = end
		if x.extents[len(x.extents)-1].Range == x.id {
			f.through = end
		}
	}
}

// Knows says whether an index that was replayed from what is left of the log has all that is
// needed of a range whose log begins at start by now. One that ends before the copies and
// the record of Emptied behind them has not.
func (x *Index) Knows(id ident.RangeID, start ident.Offset) bool {
	return start == 0 || !x.told.before(Place{id, start})
}

// emptied takes the word of a committed control record.
func (x *Index) emptied(end Place) {
	for i := range x.extents {
		if e := &x.extents[i]; !end.before(Place{e.Range, e.End}) {
			e.Emptied = true
		}
	}
}
