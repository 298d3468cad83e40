// Package batch encodes and decodes record batches, the unit of append, replication, storage and delivery.
//
// A producer encodes a batch once with a [Builder]. The broker validates it, fills in its own header fields
// with a [Stamp], and from then on only copies the bytes. Consumers iterate over the records with a [Reader],
// without allocating. FORMAT.md describes the layout. The package does no I/O.
package batch

import (
	"errors"
	"fmt"
)

// The package returns these errors wrapped with details. Match them with errors.Is.
var (
	// ErrCorrupt means that the bytes are not a valid batch.
	ErrCorrupt = errors.New("corrupt batch")
	// ErrVersion means that the batch has an unsupported format version.
	ErrVersion = errors.New("unknown batch version")
	// ErrTooLarge means that a batch, a record or a field of a record exceeds its limit.
	ErrTooLarge = errors.New("exceeds the size limit")
	// ErrRecordTooLarge is an ErrTooLarge for a record that cannot fit in any batch.
	ErrRecordTooLarge = fmt.Errorf("record %w", ErrTooLarge)
	// ErrFull is an ErrTooLarge for a record that would fit in an empty batch. Call Finish and add the record
	// again.
	ErrFull = fmt.Errorf("batch %w", ErrTooLarge)
	// ErrMalformed means that a record passed to a Builder cannot be encoded.
	ErrMalformed = errors.New("malformed record")
	// ErrKind means that producers may not write this kind of batch or record.
	ErrKind = errors.New("batch or record kind is not allowed")
	// ErrNoKey means that a record lacks a required key.
	ErrNoKey = errors.New("the record has no key")
	// ErrHeaderName means that a header name is not valid UTF-8, which many clients could not read.
	ErrHeaderName = errors.New("header name is not valid UTF-8")
)

const (
	// MaxSize is the maximum size of a batch, both as stored and uncompressed.
	MaxSize = 8 << 20
	// MaxRecords is the maximum number of records in a batch.
	MaxRecords = 16384
	// MaxHole is the maximum number of offsets that a thinned batch covers, with or without records.
	MaxHole = 1 << 30
	// sparseSlack is the number of bytes by which a batch that was filtered for a reader may exceed MaxSize.
	// Filtering adds at most two bytes of offset to each record, and one byte to its length prefix.
	sparseSlack = 4 * MaxRecords
)

// Compression is the compression codec of a batch's payload.
type Compression uint8

// The supported codecs.
const (
	None Compression = iota
	S2
	Zstd
	// KafkaForm holds the records as a Kafka producer has compressed them; see KafkaSection. Only brokers read it.
	KafkaForm
)

// Kind distinguishes user batches from those that the broker writes.
type Kind uint8

// The kinds of batches.
const (
	// Data batches hold records written by a producer.
	Data Kind = iota
	// Control batches hold the broker's internal records, which readers never see.
	Control
	// Restated batches hold copies of older records. In a cache or counter, compaction has rewritten them. In a log,
	// a queue has redriven them, and only stream readers receive them. Copies never count as user records.
	Restated
)

// RecordKind determines how a record affects the state of its key in a cache or counter topic.
type RecordKind uint8

// The kinds of records.
const (
	// Value is an ordinary record. In a cache topic it sets the value of its key.
	Value RecordKind = iota
	// Tombstone deletes its key. It has a key and no value.
	Tombstone
	// Delta is added to the counter of its key.
	Delta
	// Checkpoint supersedes all earlier records of its key. Only the broker writes it.
	Checkpoint
)
