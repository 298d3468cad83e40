package batch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/quirelog/quire/internal/base/ident"
)

// FORMAT.md describes the layout. Integers are little-endian.
const (
	// Version is the version of all batches but those that are thinned, are in the Kafka form or have BrokerTime, which have KafkaFormVersion.
	Version          = 1
	KafkaFormVersion = 2
	// HeaderSize is the size of the fixed header.
	HeaderSize = 80
)

const magic = 0x54414251 // "QBAT" in little-endian order

// Byte offsets of the header fields.
const (
	atMagic      = 0
	atVersion    = 4
	atSize       = 8
	atHeaderCRC  = 12
	atEpoch      = 16
	atBase       = 24
	atUserBefore = 32
	atChain      = 40
	atAppendTime = 48
	atPayloadCRC = 56
	atAttributes = 60
	atKept       = 62
	atCount      = 64
	atRawSize    = 68
	atBaseTime   = 72
)

// Bits of the attributes field. All other bits must be zero.
const (
	attrCompression = 0x0003
	attrKind        = 0x000c
	attrKindShift   = 2
	attrProducer    = 0x0010
	attrSparse      = 0x0020
	attrThinned     = 0x0040
	attrBrokerTime  = 0x0080
	attrKnown       = attrCompression | attrKind | attrProducer | attrSparse | attrThinned | attrBrokerTime
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is the decoded header of a batch.
type Header struct {
	// Epoch is the leader's epoch. The fields from Epoch to AppendTime are set by the broker with a Stamp.

	Epoch ident.Epoch
	// Base is the offset of the batch's first record. That also holds for a filtered batch, whose offsets have
	// gaps. In a thinned batch, it is the first offset covered.
	Base ident.Offset
	// UserBefore is the number of user records in the range before this batch.
	UserBefore uint64
	// Chain is a running hash of all earlier batches in the range, which links each batch to its predecessor.
	// See NextChain.
	Chain uint64
	// AppendTime is the broker's timestamp. It never decreases within a range.
	AppendTime ident.Timestamp

	// PayloadCRC covers the payload and the fields from Compression to HasProducer, which the producer sets.

	PayloadCRC  uint32
	Compression Compression
	Kind        Kind
	// Sparse is set if each record encodes its own offset. Sparse batches result from filtering for a reader
	// and are never stored.
	Sparse bool
	// Thinned is set if some or all of the offsets that the batch covers have no record.
	Thinned bool
	// BrokerTime is set if a broker has assigned the records' times, which Kafka calls LogAppendTime.
	BrokerTime bool
	// Count is the number of records or, in a thinned batch, of offsets covered. It is at least 1.
	Count uint32
	// RawSize is the uncompressed size of the payload.
	RawSize uint32
	// BaseTime is the time that the records' timestamps are relative to.
	BaseTime ident.Timestamp
	// HasProducer is set if producer fields follow the fixed header.
	HasProducer bool
	// Kept is the number of records in a thinned batch, and 0 in any other.
	Kept uint16

	// Size is the size of the whole batch in bytes.
	Size uint32
}

// End returns the offset after the batch's last record. It is meaningless for a filtered batch (see Sparse),
// whose offsets have gaps.
func (h *Header) End() ident.Offset { return h.Base + ident.Offset(h.Count) }

// Records returns the number of records that the batch holds.
func (h *Header) Records() int {
	if h.Thinned {
		return int(h.Kept)
	}
	return int(h.Count)
}

// Empty reports whether the batch is a hole: it covers offsets, but holds no record.
func (h *Header) Empty() bool { return h.Thinned && h.Kept == 0 }

// Hidden returns the number of internal records in the range before the given offset, which must be in this
// batch.
func (h *Header) Hidden(at ident.Offset) uint64 {
	if h.Kind == Data {
		return uint64(h.Base) - h.UserBefore
	}
	return uint64(at) - h.UserBefore
}

// UserRecords returns the number of user records, including removed ones: Count for a Data batch, and 0 otherwise.
func (h *Header) UserRecords() uint64 {
	if h.Kind != Data {
		return 0
	}
	return uint64(h.Count)
}

// maxSize returns the size limit of the batch, both as stored and uncompressed.
func (h *Header) maxSize() uint32 {
	if h.Sparse {
		return MaxSize + sparseSlack
	}
	return MaxSize
}

// PayloadAt returns the byte offset of the payload within the batch.
func (h *Header) PayloadAt() int {
	if h.HasProducer {
		return HeaderSize + ProducerSize
	}
	return HeaderSize
}

// ParseHeader decodes the header at the start of b and checks its magic number, version, checksum and limits.
// It needs only the first HeaderSize bytes; use Check to verify the payload too.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < HeaderSize {
		return Header{}, fmt.Errorf("%w: header is truncated to %d bytes", ErrCorrupt, len(b))
	}
	le := binary.LittleEndian
	if m := le.Uint32(b[atMagic:]); m != magic {
		return Header{}, fmt.Errorf("%w: invalid magic number %08x", ErrCorrupt, m)
	}
	if v := b[atVersion]; v != Version && v != KafkaFormVersion {
		return Header{}, fmt.Errorf("%w: got version %d, supported versions are %d and %d", ErrVersion, v, Version, KafkaFormVersion)
	}
	if got, want := headerCRC(b), le.Uint32(b[atHeaderCRC:]); got != want {
		return Header{}, fmt.Errorf("%w: header checksum mismatch: stored %08x, computed %08x", ErrCorrupt, want, got)
	}
	attr := le.Uint16(b[atAttributes:])
	h := Header{
		Epoch:       ident.Epoch(le.Uint64(b[atEpoch:])),
		Base:        ident.Offset(le.Uint64(b[atBase:])),
		UserBefore:  le.Uint64(b[atUserBefore:]),
		Chain:       le.Uint64(b[atChain:]),
		AppendTime:  ident.Timestamp(le.Uint64(b[atAppendTime:])),
		PayloadCRC:  le.Uint32(b[atPayloadCRC:]),
		Compression: Compression(attr & attrCompression),
		Kind:        Kind(attr & attrKind >> attrKindShift),
		Sparse:      attr&attrSparse != 0,
		Thinned:     attr&attrThinned != 0,
		BrokerTime:  attr&attrBrokerTime != 0,
		Kept:        le.Uint16(b[atKept:]),
		HasProducer: attr&attrProducer != 0,
		Count:       le.Uint32(b[atCount:]),
		RawSize:     le.Uint32(b[atRawSize:]),
		BaseTime:    ident.Timestamp(le.Uint64(b[atBaseTime:])),
		Size:        le.Uint32(b[atSize:]),
	}
	return h, h.check(attr, b)
}

// encode writes h into the first HeaderSize bytes of b, and computes the size and both checksums. b must be the
// entire batch, with the producer fields and payload in place.
func (h *Header) encode(b []byte) {
	h.Size = uint32(len(b))
	attr := uint16(h.Compression) | uint16(h.Kind)<<attrKindShift
	if h.HasProducer {
		attr |= attrProducer
	}
	if h.Sparse {
		attr |= attrSparse
	}
	if h.Thinned {
		attr |= attrThinned
	}
	if h.BrokerTime {
		attr |= attrBrokerTime
	}
	le := binary.LittleEndian
	le.PutUint32(b[atMagic:], magic)
	le.PutUint32(b[atVersion:], uint32(h.version()))
	le.PutUint32(b[atSize:], h.Size)
	le.PutUint16(b[atAttributes:], attr)
	le.PutUint16(b[atKept:], h.Kept)
	le.PutUint32(b[atCount:], h.Count)
	le.PutUint32(b[atRawSize:], h.RawSize)
	le.PutUint64(b[atBaseTime:], uint64(h.BaseTime))
	h.PayloadCRC = payloadCRC(b)
	le.PutUint32(b[atPayloadCRC:], h.PayloadCRC)
	Stamp{h.Epoch, h.Base, h.UserBefore, h.Chain, h.AppendTime}.Apply(b)
}

func (h *Header) version() byte {
	if h.Compression == KafkaForm || h.Thinned || h.BrokerTime {
		return KafkaFormVersion
	}
	return Version
}

func (h *Header) check(attr uint16, b []byte) error {
	switch {
	case attr&^attrKnown != 0 || b[atVersion+1] != 0 || b[atVersion+2] != 0 || b[atVersion+3] != 0 ||
		h.Kept != 0 && !h.Thinned:
		return fmt.Errorf("%w: unknown attribute bits", ErrCorrupt)
	case b[atVersion] != h.version():
		return fmt.Errorf("%w: version %d does not match the attributes %#x", ErrCorrupt, b[atVersion], attr)
	case h.Compression == KafkaForm && (h.Kind != Data || h.Sparse || !h.HasProducer && !h.Thinned):
		return fmt.Errorf("%w: only a Kafka producer's whole batch can have the Kafka form", ErrCorrupt)
	case h.Kind > Restated:
		return fmt.Errorf("%w: unknown kind %d", ErrCorrupt, h.Kind)
	case h.Count == 0:
		return fmt.Errorf("%w: record count is zero", ErrCorrupt)
	case h.Thinned && (h.Sparse || h.Count > MaxHole || uint32(h.Kept) >= h.Count || h.Kept == 0 && (h.RawSize != 0 || h.Compression != None)):
		return fmt.Errorf("%w: invalid thinned batch with %d records at %d offsets", ErrCorrupt, h.Kept, h.Count)
	case h.Records() > MaxRecords:
		return fmt.Errorf("%w: batch has %d records, maximum is %d", ErrTooLarge, h.Records(), MaxRecords)
	case h.Size > h.maxSize() || h.RawSize > h.maxSize()-uint32(h.PayloadAt()):
		return fmt.Errorf("%w: batch has %d bytes (uncompressed payload %d), maximum is %d",
			ErrTooLarge, h.Size, h.RawSize, h.maxSize())
	case int(h.RawSize) < h.Records()*minRecord:
		return fmt.Errorf("%w: %d records cannot fit in a payload of %d bytes", ErrCorrupt, h.Records(), h.RawSize)
	case int(h.Size) < h.PayloadAt():
		return fmt.Errorf("%w: batch size %d is smaller than the header", ErrCorrupt, h.Size)
	case h.Compression == None && int(h.RawSize) != int(h.Size)-h.PayloadAt():
		return fmt.Errorf("%w: uncompressed payload size %d does not match batch size %d", ErrCorrupt, h.RawSize, h.Size)
	case h.Base+ident.Offset(h.Count) < h.Base:
		return fmt.Errorf("%w: base offset plus record count overflows", ErrCorrupt)
	}
	return nil
}

// Check parses the header of b, which must be one whole batch, and verifies
// both checksums. It does not decode the payload: Validate does.
func Check(b []byte) (Header, error) {
	h, err := ParseHeader(b)
	if err != nil {
		return Header{}, err
	}
	if int(h.Size) != len(b) {
		return Header{}, fmt.Errorf("%w: header declares %d bytes, got %d", ErrCorrupt, h.Size, len(b))
	}
	if got := payloadCRC(b); got != h.PayloadCRC {
		return Header{}, fmt.Errorf("%w: payload checksum mismatch: stored %08x, computed %08x", ErrCorrupt, h.PayloadCRC, got)
	}
	return h, nil
}

func headerCRC(b []byte) uint32 {
	crc := crc32.Update(0, castagnoli, b[:atHeaderCRC])
	return crc32.Update(crc, castagnoli, b[atHeaderCRC+4:HeaderSize])
}

// payloadCRC returns the checksum of all bytes of a batch that the producer writes: the header from its
// attributes field on, the deduplication fields and the payload.
func payloadCRC(b []byte) uint32 { return crc32.Checksum(b[atAttributes:], castagnoli) }
