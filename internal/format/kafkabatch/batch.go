// Package kafkabatch converts between Kafka's record batches (magic 2) and the batches of package batch. It does no I/O,
// and allocates nothing for each record.
//
// The conversion loses nothing that a Kafka consumer can see, except for the producer's ID. A compressed batch keeps its
// bytes, in [batch.KafkaForm]. For native readers, a null value with a key becomes a tombstone. Other nulls have no
// counterpart, and are listed in a header (see [NullsHeader]).
package kafkabatch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/quirelog/quire/internal/format/kafkarecords"
)

const (
	// MaxBytes limits a batch as it arrives, and the buffer of Convert.
	MaxBytes = 12 << 20
	// MaxUncompressedBytes limits the records of a compressed batch, and so the time that a small request can take.
	MaxUncompressedBytes = 48 << 20
	// MaxRecords limits the records of a batch.
	MaxRecords = 192 << 10
)

// The package returns these errors wrapped with details.
var (
	// ErrChecksum means that the batch was damaged after the producer had encoded it.
	ErrChecksum = errors.New("the batch does not match its checksum")
	// ErrInvalid means that the producer has encoded something that is not a valid batch.
	ErrInvalid = errors.New("invalid record batch")
	// ErrOldFormat means that the producer uses the message format of Kafka 0.10 or older.
	ErrOldFormat = errors.New("the message format of Kafka 0.10 and older is not supported: configure the client for version 0.11 or newer")
	// ErrTimestamp means that a record's time is not in the years 0 to 9999.
	ErrTimestamp = errors.New("invalid timestamp")
	// ErrTooLarge means that the batch or one of its values exceeds a limit. A limit that Kafka does not have, on a key or on
	// headers, is ErrInvalid: Java's producer takes a size error to mean that smaller batches help, and would retry for ever.
	ErrTooLarge = errors.New("too large")
	// ErrShortBuffer means that Convert needs a larger buffer.
	ErrShortBuffer = kafkarecords.ErrShortBuffer
)

// RecordError names the record for which a batch was rejected.
type RecordError struct {
	// Index counts from 0.
	Index int
	Err   error
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("record %d of the batch: %v", e.Index+1, e.Err)
}
func (e *RecordError) Unwrap() error { return e.Err }

// The positions of the fields in a batch's header. Integers are big-endian.
const (
	atBaseOffset      = 0
	atLength          = 8 // counts the bytes from atLeaderEpoch on
	atLeaderEpoch     = 12
	atMagic           = 16
	atChecksum        = 17 // covers the bytes from atAttributes on
	atAttributes      = 21
	atLastOffsetDelta = 23
	atBaseTime        = 27
	atMaxTime         = 35
	atProducerID      = 43
	atProducerEpoch   = 51
	atSequence        = 53
	atCount           = 57
	headerBytes       = 61

	magic = 2

	attributeCodec         = 0x07
	attributeLogAppendTime = 0x08
	attributeTransactional = 0x10
	attributeControl       = 0x20
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	bigEndian  = binary.BigEndian
)

// Batch is a producer's batch whose header and checksum are valid.
type Batch struct {
	// ProducerID is negative if the producer is not idempotent. Sequence is the number of the first record.
	ProducerID int64
	Epoch      int16
	Sequence   int32
	// Transactional is set if the batch belongs to a transaction.
	Transactional bool
	// KeepForm lets Convert return batch.KafkaForm, and LargeHeaders lets it accept up to record.MaxKafkaHeaderBytes. Parse
	// leaves both unset, because older brokers would reject the result.
	KeepForm, LargeHeaders bool
	// Rules is what Convert requires of the batch.
	Rules Rules

	codec    kafkarecords.Codec
	count    int
	baseTime int64
	payload  []byte
}

// Parse checks the header and the checksum of b, which must be exactly one batch. The result refers to b.
func Parse(b []byte) (Batch, error) {
	switch {
	case len(b) > atMagic && b[atMagic] < magic:
		return Batch{}, ErrOldFormat
	case len(b) < headerBytes || b[atMagic] != magic:
		return Batch{}, fmt.Errorf("%w: no header of format version %d", ErrInvalid, magic)
	case int64(bigEndian.Uint32(b[atLength:])) != int64(len(b)-atLeaderEpoch):
		return Batch{}, fmt.Errorf("%w: a request must have exactly one batch for each partition", ErrInvalid)
	case bigEndian.Uint32(b[atChecksum:]) != crc32.Checksum(b[atAttributes:], castagnoli):
		return Batch{}, ErrChecksum
	}
	attributes, count := bigEndian.Uint16(b[atAttributes:]), bigEndian.Uint32(b[atCount:])
	switch {
	case attributes&attributeControl != 0:
		return Batch{}, fmt.Errorf("%w: a producer must not send a control batch", ErrInvalid)
	case kafkarecords.Codec(attributes&attributeCodec) > kafkarecords.Zstd:
		return Batch{}, fmt.Errorf("%w: unknown compression %d", ErrInvalid, attributes&attributeCodec)
	case count == 0 || count-1 != bigEndian.Uint32(b[atLastOffsetDelta:]):
		return Batch{}, fmt.Errorf("%w: its offsets do not match its %d records", ErrInvalid, count)
	case count > MaxRecords:
		return Batch{}, fmt.Errorf("the batch is %w: it must have at most %d records, got %d", ErrTooLarge, MaxRecords, count)
	}
	if err := CheckSize(len(b)); err != nil {
		return Batch{}, err
	}
	return Batch{
		ProducerID: int64(bigEndian.Uint64(b[atProducerID:])), Epoch: int16(bigEndian.Uint16(b[atProducerEpoch:])),
		Sequence: int32(bigEndian.Uint32(b[atSequence:])), Transactional: attributes&attributeTransactional != 0,
		codec: kafkarecords.Codec(attributes & attributeCodec), count: int(count), baseTime: int64(bigEndian.Uint64(b[atBaseTime:])),
		payload: b[headerBytes:],
	}, nil
}

// CheckSize returns an error if a batch of n bytes is too large.
func CheckSize(n int) error {
	if n > MaxBytes {
		return fmt.Errorf("the batch is %w: it must have at most %d bytes, got %d", ErrTooLarge, MaxBytes, n)
	}
	return nil
}
