package queue

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// overrideHasOrigin is added to the byte that holds an override's action.
const overrideHasOrigin = 4

func appendOverrides(b []byte, s *State, _ moment) []byte {
	o := &s.Overrides
	if o.encoded == nil && len(o.unread)+len(o.recent) > 0 {
		o.encoded = o.encode()
	}
	return append(b, o.encoded...)
}

func (o *Overrides) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(len(o.unread)))
	var prev LogRecord
	for _, v := range o.sorted() {
		b = varint.AppendDifference(appendPlaceAfter(b, v.Place, prev.Place), uint64(v.Epoch), uint64(prev.Epoch))
		b, prev = binary.LittleEndian.AppendUint64(b, uint64(v.Position)), v.LogRecord
		if v.Origin == 0 {
			b = append(b, byte(v.action))
		} else {
			b = binary.LittleEndian.AppendUint64(append(b, byte(v.action)|overrideHasOrigin), uint64(v.Origin))
		}
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(o.lastCancel)), uint64(len(o.recent)))
	var last keyindex.Place
	for _, p := range o.recent {
		b, last = binary.AppendUvarint(appendPlaceAfter(b, p, last), o.canceled[p]), p
	}
	return b
}

func loadOverrides(in *varint.Scanner, s *State, _ moment) {
	o := &s.Overrides
	var r LogRecord
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		r = LogRecord{Place: readPlaceAfter(in, r.Place), Epoch: ident.Epoch(in.Difference(uint64(r.Epoch))), Position: ident.Position(readFixed(in))}
		action := in.Uvarint()
		if action&overrideHasOrigin != 0 {
			r.Origin, action = Origin(readFixed(in)), action&^overrideHasOrigin
		}
		if in.Bad = in.Bad || action != uint64(OverrideCancel) && action != uint64(OverrideRun) || !o.Fits(r.Place); !in.Bad {
			o.Set(&r, Override(action))
		}
	}
	lastCancel := ident.Timestamp(in.Uvarint())
	var p keyindex.Place
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		p = readPlaceAfter(in, p)
		o.remember(lastCancel, p)
		o.canceled[p] = in.Uvarint()
	}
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
