package queues

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// usualReceiptBytes is the size up to which a receipt is encoded and decoded on the stack.
const usualReceiptBytes = 48

// receipts encodes and decodes the receipts of one queue. A receipt is the opaque token that identifies a lease to a
// consumer (Q4). It contains the coordinator's nonce, the record's location, the attempt number, the delivery time in
// milliseconds on the queue's clock, the due time of a delayed record, and a 4-byte tag that identifies the queue. Receipts
// of released versions lack the last three. A final byte, omitted if it is 0, routes the receipt to the right shard of the
// queue.
type receipts struct {
	// nonce is chosen at random on takeover, which invalidates earlier leases, unless the previous coordinator handed it
	// over with its leases.
	nonce      [8]byte
	queueHash  uint32
	generation uint64
}

// newReceipts returns receipts with a new nonce, given the key of the queue's state.
func newReceipts(key []byte) receipts {
	rs := receipts{queueHash: queueHash(key)}
	_, _ = rand.Read(rs.nonce[:]) // never fails
	return rs
}

func queueHash(key []byte) uint32 { return uint32(xxh3.Hash(key)) }

func (rs *receipts) encode(l rq.Lease) string {
	b := append(make([]byte, 0, usualReceiptBytes), rs.nonce[:]...)
	b = binary.AppendUvarint(b, uint64(l.Place.Range))
	b = binary.AppendUvarint(b, uint64(l.Place.Offset))
	b = binary.AppendUvarint(b, uint64(l.Attempt))
	b = binary.AppendUvarint(b, uint64(l.Since/time.Millisecond))
	b = binary.AppendUvarint(b, uint64(l.Due))
	b = binary.LittleEndian.AppendUint32(b, rs.tag())
	if l.Slot > 0 {
		b = append(b, byte(l.Slot))
	}
	return string(base64.RawURLEncoding.AppendEncode(append(make([]byte, 0, 2*usualReceiptBytes), 'r'), b))
}

// decode decodes a receipt. ok is false if it is malformed, belongs to another queue, or predates a reset. A
// receipt with another coordinator's nonce yields a lease with Since set to 0, which is never active.
func (rs *receipts) decode(receipt string) (l rq.Lease, ok bool) {
	r, ok := parseReceipt(receipt)
	if !ok || r.Since > 0 && r.tag != rs.tag() {
		return l, false
	}
	if r.nonce != rs.nonce {
		r.Since = 0
	}
	return r.Lease, true
}

// tag returns the value that ties a receipt to this queue. It changes when the queue is reset, which
// invalidates all earlier receipts.
func (rs *receipts) tag() uint32 {
	return rs.queueHash ^ uint32(rs.generation) ^ uint32(rs.generation>>32)
}

// slotOfReceipt returns a receipt's slot, the byte that routes it to one shard of a queue. A malformed receipt
// normally yields 0 and so goes to the first shard, which rejects it.
func slotOfReceipt(receipt string) rq.Slot {
	r, _ := parseReceipt(receipt)
	return r.Slot
}

// parsedReceipt holds the fields of a receipt. Receipts in the old format have neither a delivery time nor the
// tag that identifies the queue.
type parsedReceipt struct {
	rq.Lease
	nonce [8]byte
	tag   uint32
}

func parseReceipt(receipt string) (r parsedReceipt, ok bool) {
	if len(receipt) < 2 || receipt[0] != 'r' {
		return r, false
	}
	b, err := base64.RawURLEncoding.AppendDecode(make([]byte, 0, usualReceiptBytes), []byte(receipt[1:]))
	if err != nil || len(b) < len(r.nonce) {
		return r, false
	}
	in := varint.Scanner{Rest: b[copy(r.nonce[:], b):]}
	r.Place = keyindex.Place{Range: ident.RangeID(in.Uvarint()), Offset: ident.Offset(in.Uvarint())}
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
