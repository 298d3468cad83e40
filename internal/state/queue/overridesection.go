package queue

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/deltalist"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// overrideHasOrigin is added to the byte that holds an override's action.
const overrideHasOrigin = 4

func appendOverrides(b []byte, s *State, _ moment) []byte {
	o := &s.Overrides
	if o.unread.Len()+o.recent.Len() == 0 {
		return b
	}
	b = o.unread.Append(binary.AppendUvarint(b, uint64(o.unread.Len())), override{})
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(o.lastCancel)), uint64(o.recent.Len()))
	return o.recent.Append(b, cancellation{})
}

func (v override) AppendAfter(b []byte, prev override) []byte {
	b = varint.AppendDifference(appendPlaceAfter(b, v.Place, prev.Place), uint64(v.Epoch), uint64(prev.Epoch))
	b = binary.LittleEndian.AppendUint64(b, uint64(v.Position))
	if v.Origin == 0 {
		return append(b, byte(v.action))
	}
	return binary.LittleEndian.AppendUint64(append(b, byte(v.action)|overrideHasOrigin), uint64(v.Origin))
}

func (c cancellation) AppendAfter(b []byte, prev cancellation) []byte {
	return binary.AppendUvarint(appendPlaceAfter(b, c.place, prev.place), c.id)
}

func loadOverrides(in *varint.Scanner, s *State, _ moment) {
	s.Overrides.loadUnread(in)
	s.Overrides.loadRecent(in)
}

func (o *Overrides) loadUnread(in *varint.Scanner) {
	var list []override
	var r LogRecord
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		prev := r.Place
		r = LogRecord{Place: readPlaceAfter(in, prev), Epoch: ident.Epoch(in.Difference(uint64(r.Epoch))), Position: ident.Position(readFixed(in))}
		action := in.Uvarint()
		if action&overrideHasOrigin != 0 {
			r.Origin, action = Origin(readFixed(in)), action&^overrideHasOrigin
		}
		known, ascending := action == uint64(OverrideCancel) || action == uint64(OverrideRun), len(list) == 0 || comparePlaces(prev, r.Place) < 0
		in.Bad = in.Bad || !known || !ascending || len(list) == MaxOverrides
		list = append(list, override{r, Override(action)})
		o.index(&r)
	}
	o.unread = deltalist.Of(list)
}

func (o *Overrides) loadRecent(in *varint.Scanner) {
	o.lastCancel, o.canceled = ident.Timestamp(in.Uvarint()), map[keyindex.Place]cancellation{}
	var list []cancellation
	var c cancellation
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		o.cancels++
		c = cancellation{number: o.cancels, place: readPlaceAfter(in, c.place), id: in.Uvarint()}
		in.Bad = in.Bad || o.WasCanceled(c.place) || len(list) == maxRememberedCancels
		list, o.canceled[c.place] = append(list, c), c
	}
	o.recent = deltalist.Of(list)
}

func appendPlaceAfter(b []byte, p, prev keyindex.Place) []byte {
	return varint.AppendDifference(varint.AppendDifference(b, uint64(p.Range), uint64(prev.Range)), uint64(p.Offset), uint64(prev.Offset))
}

func readPlaceAfter(in *varint.Scanner, prev keyindex.Place) keyindex.Place {
	return keyindex.Place{Range: ident.RangeID(in.Difference(uint64(prev.Range))), Offset: ident.Offset(in.Difference(uint64(prev.Offset)))}
}

func readFixed(in *varint.Scanner) uint64 {
	var b [8]byte
	copy(b[:], in.Take(uint64(len(b))))
	return binary.LittleEndian.Uint64(b[:])
}
