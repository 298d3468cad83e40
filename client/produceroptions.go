package client

import (
	"time"

	"github.com/quirelog/quire/internal/format/batch"
)

// ProducerOption configures a [Producer].
type ProducerOption func(*producerConfig)

// Compression is a compression algorithm for batches.
type Compression uint8

// The supported compression algorithms.
const (
	// CompressionNone disables compression.
	CompressionNone Compression = iota
	// CompressionS2 is fast, with a moderate compression ratio.
	CompressionS2
	// CompressionZstd is slower than S2 but compresses better.
	CompressionZstd
)

func (c Compression) String() string {
	switch c {
	case CompressionNone:
		return "none"
	case CompressionS2:
		return "s2"
	case CompressionZstd:
		return "zstd"
	default:
		return "unknown"
	}
}

// Defaults and limits for the options [ProducerBatchBytes], [ProducerMaxInFlight], [ProducerMaxBuffered] and
// [ProducerLinger].
const (
	DefaultBatchBytes  = 1 << 20
	DefaultMaxInFlight = 5
	MaxMaxInFlight     = 256
	DefaultMaxBuffered = 64 << 20
	MaxLinger          = time.Minute
)

type producerConfig struct {
	linger       time.Duration
	batchBytes   int
	batchRecords int
	maxInFlight  int
	// fixedInFlight is set if the user has chosen maxInFlight, which then does not grow with the topic.
	fixedInFlight bool
	maxBuffered   int
	compression   Compression
	name          string
}

func newProducerConfig(opts []ProducerOption) (producerConfig, error) {
	cfg := producerConfig{
		batchBytes:   DefaultBatchBytes,
		batchRecords: MaxBatchRecords,
		maxInFlight:  DefaultMaxInFlight,
		maxBuffered:  DefaultMaxBuffered,
	}
	for _, opt := range opts {
		opt(&cfg)
	}
	return cfg, cfg.check()
}

func (cfg *producerConfig) check() error {
	for _, o := range []struct {
		name        string
		value, most int
		least       int
	}{
		{"ProducerLinger", int(cfg.linger), int(MaxLinger), 0},
		{"ProducerBatchBytes", cfg.batchBytes, MaxBatchBytes, 1},
		{"ProducerBatchRecords", cfg.batchRecords, MaxBatchRecords, 1},
		{"ProducerMaxInFlight", cfg.maxInFlight, MaxMaxInFlight, 1},
		{"ProducerMaxBuffered", cfg.maxBuffered, 1 << 40, 1},
		{"ProducerCompression", int(cfg.compression), int(CompressionZstd), 0},
	} {
		if o.value < o.least || o.value > o.most {
			return invalid("option %s must be between %d and %d, got %d",
				o.name, o.least, o.most, o.value)
		}
	}
	return nil
}

// batchOptions returns the builder options for a batch whose producer fields are read from fields.
func (cfg *producerConfig) batchOptions(fields *batch.Producer) batch.Options {
	o := batch.Options{Producer: fields}
	switch cfg.compression {
	case CompressionS2:
		o.Compression = batch.S2
	case CompressionZstd:
		o.Compression = batch.Zstd
	}
	return o
}

// ProducerLinger sets how long a partial batch waits for more records before it is sent. The default is 0 and the
// maximum is [MaxLinger]. Even without a linger, a partial batch waits while two requests are in flight: one
// that the broker is syncing, and one queued after it.
func ProducerLinger(d time.Duration) ProducerOption {
	return func(cfg *producerConfig) { cfg.linger = d }
}

// ProducerBatchBytes sets the size at which a batch is full. The default is [DefaultBatchBytes] and the maximum is
// [MaxBatchBytes]. A larger record is sent in a batch of its own.
//
// The producer uses a smaller size if the open batches would take more than half of [ProducerMaxBuffered]. It also does
// so for topics that are read by key, where looking up one value reads a whole batch.
func ProducerBatchBytes(n int) ProducerOption {
	return func(cfg *producerConfig) { cfg.batchBytes = n }
}

// ProducerBatchRecords sets the number of records at which a batch is full. The default and maximum is
// [MaxBatchRecords].
func ProducerBatchRecords(n int) ProducerOption {
	return func(cfg *producerConfig) { cfg.batchRecords = n }
}

// ProducerMaxInFlight sets the maximum number of batches in flight. The maximum is [MaxMaxInFlight]. The default is
// [DefaultMaxInFlight], and grows to at most 64 as the broker divides a busy topic.
func ProducerMaxInFlight(n int) ProducerOption {
	return func(cfg *producerConfig) { cfg.maxInFlight, cfg.fixedInFlight = n, true }
}

// ProducerMaxBuffered limits the total size of unacknowledged records. Send blocks when the limit is reached, but an
// empty buffer always accepts one record. The default is [DefaultMaxBuffered].
func ProducerMaxBuffered(bytes int) ProducerOption {
	return func(cfg *producerConfig) { cfg.maxBuffered = bytes }
}

// ProducerCompression sets the compression algorithm for batches. The default is [CompressionNone].
func ProducerCompression(c Compression) ProducerOption {
	return func(cfg *producerConfig) { cfg.compression = c }
}

// ProducerName gives the producer a name of at most 255 bytes, which enables fencing. Only the most recently
// started producer with a given name can write. Older ones fail with [status.ProducerFenced], so a program that
// was paused and replaced cannot write when it resumes.
//
// Each producer has its own sequence numbers, so records are not deduplicated across producers of the same
// name.
func ProducerName(name string) ProducerOption {
	return func(cfg *producerConfig) { cfg.name = name }
}
