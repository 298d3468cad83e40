package batch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// ProducerSize is the size of the producer fields, which follow the fixed header if Header.HasProducer is set.
const ProducerSize = 64

// Byte offsets of the producer fields, relative to the end of the fixed header.
const (
	atProducerID    = 0
	atSession       = 16
	atFirst         = 24
	atFloor         = 32
	atPrev          = 40
	atKeyRangeFirst = 48
	atKeyRangeLast  = 56
)

// ProducerID identifies a producer across its sessions.
type ProducerID [16]byte

// Producer holds the fields that a range's leader uses to deduplicate retries from an idempotent producer. See
// "Producers" in docs/internals/rules.md.
type Producer struct {
	ID      ProducerID
	Session uint64
	// First is the sequence number of the first record. Sequence numbers increase within a batch.
	First uint64
	// Floor is the producer's low watermark: it will send no more records in KeyRange with a sequence number at
	// or below it.
	Floor uint64
	// Prev lets the leader detect a missing batch. Among the producer's earlier unacknowledged records for the
	// same range, it is the highest sequence number. If there are none, it is the producer's low watermark
	// (Floor).
	Prev uint64
	// KeyRange is the part of the keyspace that the producer's low watermark (Floor) applies to.
	KeyRange keyspace.KeyRange
}

// ProducerOf decodes the producer fields of b, whose header must have HasProducer set.
func ProducerOf(b []byte) (Producer, error) {
	if len(b) < HeaderSize {
		return Producer{}, fmt.Errorf("%w: header is truncated to %d bytes", ErrCorrupt, len(b))
	}
	return parseProducer(b[HeaderSize:])
}

// Rewrite replaces the producer fields of an encoded batch with p. The records are unchanged, so p.First must
// match. The payload checksum is updated incrementally without reading the records, so it still detects any
// corruption since they were encoded.
func (p *Producer) Rewrite(b []byte) error {
	h, err := ParseHeader(b)
	if err != nil {
		return err
	}
	before, err := ProducerOf(b)
	switch {
	case err != nil:
		return err
	case !h.HasProducer || before.First != p.First:
		return fmt.Errorf("%w: producer fields start at sequence %d, but the batch starts at %d", ErrMalformed, p.First, before.First)
	}
	const end = HeaderSize + ProducerSize
	was := crc32.Checksum(b[atAttributes:end], castagnoli)
	p.put(b[HeaderSize:])
	h.updateChecksums(b, end, was)
	return nil
}

// updateChecksums corrects the checksums of b after a change of b[atAttributes:end], whose checksum was the given one.
func (h *Header) updateChecksums(b []byte, end int, was uint32) {
	changed := was ^ crc32.Checksum(b[atAttributes:end], castagnoli)
	binary.LittleEndian.PutUint32(b[atPayloadCRC:], h.PayloadCRC^crcShift(changed, len(b)-end))
	Stamp{h.Epoch, h.Base, h.UserBefore, h.Chain, h.AppendTime}.Apply(b)
}

// put writes p over the first ProducerSize bytes of b.
func (p *Producer) put(b []byte) {
	le := binary.LittleEndian
	copy(b[atProducerID:], p.ID[:])
	le.PutUint64(b[atSession:], p.Session)
	le.PutUint64(b[atFirst:], p.First)
	le.PutUint64(b[atFloor:], p.Floor)
	le.PutUint64(b[atPrev:], p.Prev)
	le.PutUint64(b[atKeyRangeFirst:], uint64(p.KeyRange.First))
	le.PutUint64(b[atKeyRangeLast:], uint64(p.KeyRange.Last))
}

// parseProducer decodes and validates the producer fields. Every valid batch has Floor ≤ Prev < First.
func parseProducer(b []byte) (Producer, error) {
	if len(b) < ProducerSize {
		return Producer{}, fmt.Errorf("%w: producer fields are truncated to %d bytes", ErrCorrupt, len(b))
	}
	le := binary.LittleEndian
	p := Producer{
		ID:      ProducerID(b[atProducerID:atSession]),
		Session: le.Uint64(b[atSession:]),
		First:   le.Uint64(b[atFirst:]),
		Floor:   le.Uint64(b[atFloor:]),
		Prev:    le.Uint64(b[atPrev:]),
		KeyRange: keyspace.KeyRange{
			First: ident.Position(le.Uint64(b[atKeyRangeFirst:])),
			Last:  ident.Position(le.Uint64(b[atKeyRangeLast:])),
		},
	}
	return p, p.check()
}

func (p *Producer) check() error {
	if !p.KeyRange.Valid() {
		return fmt.Errorf("%w: invalid producer key range %s", ErrCorrupt, p.KeyRange)
	}
	if p.Floor > p.Prev || p.Prev >= p.First {
		return fmt.Errorf("%w: producer sequences must satisfy floor <= prev < first, got floor (low watermark) %d, prev (previous record) %d and first %d", ErrCorrupt, p.Floor, p.Prev, p.First)
	}
	return nil
}
