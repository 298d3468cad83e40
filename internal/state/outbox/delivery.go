package outbox

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/varint"
)

// Delivery carries effects of one state store to one topic. It is immutable.
//
// A delivery has no gaps (T6): every effect of the store for a position in KeyRange, up to the last ID in Items, is
// either in Items or applied already. A range therefore needs to remember only the last ID that it has applied.
type Delivery struct {
	// Store is the topic ID of the state store.
	Store ident.TopicID
	Topic Target
	// KeyRange is the part of the keyspace that the delivery covers. It need not match the boundaries of any range.
	KeyRange keyspace.KeyRange
	// Items has at least one element, and is sorted by ID.
	Items []Item
	// Decided is a low watermark: for every conditional effect on this topic with a lower ID, the outcome is already in
	// the state store. The topic's ranges may forget those outcomes.
	Decided ID
}

// Item is an effect with its ID.
type Item struct {
	ID ID
	*Effect
}

// Receipt is the result of a delivery whose effects are all applied and committed.
type Receipt struct {
	// Held lists the conditional effects whose conditions held. The other conditional effects wrote nothing.
	Held []ID
	// Overflowed lists the adds that were skipped because the sum would not fit into 64 bits. A repeated delivery
	// does not list them again.
	Overflowed []ID
}

// Position returns the position of an item in the keyspace. A record without a key gets a hash of its state store and
// entry version. Such records of one transaction therefore stay in order, and every retry goes to the range that can
// detect the duplicate. Stored progress depends on this function, so it must never change.
func (d *Delivery) Position(it *Item) ident.Position { return positionOf(d.Store, it) }

func positionOf(store ident.TopicID, it *Item) ident.Position {
	if it.Placed {
		return it.Position
	}
	if it.Key != nil {
		return keyspace.PositionOf(it.Key)
	}
	var b [32]byte
	copy(b[:], store[:])
	binary.LittleEndian.PutUint64(b[16:], uint64(it.ID.Version.Epoch))
	binary.LittleEndian.PutUint64(b[24:], uint64(it.ID.Version.Offset))
	return ident.Position(xxh3.Hash(b[:]))
}

// Within returns a copy of d that is restricted to keyRange and has no items. The caller must add every item of d whose
// position lies in keyRange, because a delivery must have no gaps.
func (d *Delivery) Within(keyRange keyspace.KeyRange) *Delivery {
	part := *d
	part.Items = nil
	part.KeyRange, _ = d.KeyRange.Intersect(keyRange)
	return &part
}

// Size returns the approximate size of the delivery in bytes.
func (d *Delivery) Size() (n int) {
	for i := range d.Items {
		n += d.Items[i].Size() + effectOverhead
	}
	return n
}

const deliveryVersion = 1

// Encode returns the form in which a delivery is sent to another node. It omits the topic. It ends with a checksum,
// because the peer protocol does not check payloads.
func (d *Delivery) Encode() []byte {
	b := append(append(make([]byte, 0, d.Size()+64), deliveryVersion), d.Store[:]...)
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(d.KeyRange.First)), uint64(d.KeyRange.Last))
	b = binary.AppendUvarint(appendID(b, d.Decided, ID{}), uint64(len(d.Items)))
	var previous ID
	for _, it := range d.Items {
		b, previous = appendEffect(appendID(b, it.ID, previous), it.Effect), it.ID
	}
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// DecodeDelivery decodes and validates the result of Encode. The delivery refers to the memory of b.
func DecodeDelivery(b []byte, topic Target) (*Delivery, error) {
	end := len(b) - crc32.Size
	if end < 1 || b[0] != deliveryVersion || binary.LittleEndian.Uint32(b[end:]) != checksum(b[:end]) {
		return nil, fmt.Errorf("%w: a batch of transaction writes has an unsupported version or a wrong checksum", ErrCorrupt)
	}
	in, d := varint.Scanner{Rest: b[1:end]}, &Delivery{Topic: topic}
	copy(d.Store[:], in.Take(uint64(len(d.Store))))
	d.KeyRange = keyspace.KeyRange{First: ident.Position(in.Uvarint()), Last: ident.Position(in.Uvarint())}
	d.Decided = takeID(&in, ID{})
	effects := make([]Effect, takeCount(&in, maxDeliveryItems))
	d.Items = make([]Item, len(effects))
	var previous ID
	for i := range effects {
		it := &d.Items[i]
		it.ID = takeID(&in, previous)
		effects[i], it.Effect = takeEffect(&in, topic), &effects[i]
		if it.check() != nil || it.Size() > MaxBytes || it.ID.Compare(previous) <= 0 || !d.KeyRange.Contains(d.Position(it)) {
			return nil, fmt.Errorf("%w: write %d in a batch of transaction writes is invalid, out of order or outside the batch's key range", ErrCorrupt, i+1)
		}
		previous = it.ID
	}
	if in.Bad || len(in.Rest) > 0 || len(effects) == 0 {
		return nil, fmt.Errorf("%w: a batch of transaction writes (%d bytes) is empty, truncated or followed by extra bytes", ErrCorrupt, len(b))
	}
	return d, nil
}

// Encode returns the form in which a receipt is sent to another node.
func (r *Receipt) Encode() []byte {
	return appendIDs(appendIDs([]byte{deliveryVersion}, r.Held), r.Overflowed)
}

// DecodeReceipt decodes the result of Encode.
func DecodeReceipt(b []byte) (*Receipt, error) {
	if len(b) == 0 || b[0] != deliveryVersion {
		return nil, fmt.Errorf("%w: the response to a batch of transaction writes is empty or has an unsupported version", ErrCorrupt)
	}
	in := varint.Scanner{Rest: b[1:]}
	r := &Receipt{Held: takeIDs(&in), Overflowed: takeIDs(&in)}
	if in.Bad || len(in.Rest) > 0 {
		return nil, fmt.Errorf("%w: the response to a batch of transaction writes (%d bytes) is malformed", ErrCorrupt, len(b))
	}
	return r, nil
}
