package coordinator

import (
	"encoding/base64"
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/keytable"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/varint"
)

// A receipt names a lease (Q4): the seal of whoever handed the record out, where that stands, the
// attempt, when that was by its clock in milliseconds, the time in the schedule if the record came from
// there, and 4 bytes for the queue. Released brokers leave out the last three. A last byte is the slot, which
// leads to the part of the queue, unless that is 0. Nobody but a coordinator reads it.

func (q *queue) receipt(l rq.Lease) string {
	b := append(make([]byte, 0, 40), q.seal[:]...)
	b = binary.AppendUvarint(b, uint64(l.Place.Range))
	b = binary.AppendUvarint(b, uint64(l.Place.Offset))
	b = binary.AppendUvarint(b, uint64(l.Attempt))
	b = binary.AppendUvarint(b, uint64(l.Since/time.Millisecond))
	b = binary.AppendUvarint(b, uint64(l.Due))
	b = binary.LittleEndian.AppendUint32(b, q.tag)
	if l.Slot > 0 {
		b = append(b, byte(l.Slot))
	}
	return "r" + base64.RawURLEncoding.EncodeToString(b)
}

// leaseOfReceipt reads a receipt. It says false of one that this queue has never given. That of another
// coordinator is of no lease that goes on, and has no time.
func (q *queue) leaseOfReceipt(receipt string) (l rq.Lease, ok bool) {
	r, ok := parseReceipt(receipt)
	if !ok || r.Since > 0 && r.tag != q.tag {
		return l, false
	}
	if r.seal != q.seal {
		r.Since = 0
	}
	return r.Lease, true
}

// slotOfReceipt is 0 for what is no receipt: the first part refuses that.
func slotOfReceipt(receipt string) rq.Slot {
	r, _ := parseReceipt(receipt)
	return r.Slot
}

// parsedReceipt is all that a receipt says. One without a time has no tag.
type parsedReceipt struct {
	rq.Lease
	seal [8]byte
	tag  uint32
}

func parseReceipt(receipt string) (r parsedReceipt, ok bool) {
	if len(receipt) < 2 || receipt[0] != 'r' {
		return r, false
	}
	b, err := base64.RawURLEncoding.DecodeString(receipt[1:])
	if err != nil || len(b) < len(r.seal) {
		return r, false
	}
	in := varint.Scanner{Rest: b[copy(r.seal[:], b):]}
	r.Place = keytable.Place{Range: ident.RangeID(in.Uvarint()), Offset: ident.Offset(in.Uvarint())}
	r.Attempt, r.Receipt = uint32(in.Uvarint()), xxh3.HashString(receipt)
	if len(in.Rest) > 0 {
		r.Since = max(time.Duration(in.Uvarint())*time.Millisecond, 1)
		r.Due = ident.Timestamp(in.Uvarint())
		if tag := in.Take(4); !in.Bad {
			r.tag = binary.LittleEndian.Uint32(tag)
		}
	}
	if len(in.Rest) == 1 && in.Rest[0] > 0 {
		r.Slot, in.Rest = rq.Slot(in.Rest[0]), nil
	}
	return r, !in.Bad && len(in.Rest) == 0
}
