package batch

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
)

// Options configures a Builder. The zero value builds uncompressed Data batches without producer fields.
type Options struct {
	Kind        Kind
	Compression Compression
	// MaxValue is the maximum size of a value. It defaults to, and is capped at, record.MaxValueBound.
	MaxValue int
	// LargeHeaders raises the limit of a record's headers to MaxStoredHeaderBytes.
	LargeHeaders bool
	// BrokerTime sets Header.BrokerTime.
	BrokerTime bool
	// Producer, if not nil, supplies the deduplication fields of an idempotent producer, and is read when
	// Finish is called. The Builder sets Producer.First in the batch to the first record's sequence number,
	// which must exceed Producer.Prev.
	Producer *Producer
}

// Builder encodes records into batches. It reuses its buffers, which take up to about twice MaxSize, from one
// batch to the next. It is not safe for concurrent use.
type Builder struct {
	opts  Options
	enc   encoder
	first uint64 // sequence of the first record
	last  uint64 // sequence of the last record
	count int
	holes int    // offsets without a record
	raw   []byte // reserved space for the batch header, followed by the encoded records
	stage []byte // small buffer that collects encoded records before they are copied into the batch
	comp  []byte // compressed payload
	rec   Record // scratch space for converting records
}

// NewBuilder returns a Builder with the given options.
func NewBuilder(o Options) *Builder {
	b := &Builder{}
	b.Reset(o)
	return b
}

// maxPooledBytes is the largest buffer that a pooled Builder may retain.
const maxPooledBytes = 1 << 20

var builders = sync.Pool{New: func() any { return new(Builder) }}

// Acquire is like NewBuilder, but reuses a pooled Builder. Call Release when done.
func Acquire(o Options) *Builder {
	b := builders.Get().(*Builder)
	b.Reset(o)
	return b
}

// Release returns the Builder to the pool. It must not be used afterwards.
func (b *Builder) Release() {
	if cap(b.raw) <= maxPooledBytes {
		builders.Put(b)
	}
}

// Reset discards the records added since the last Finish and sets the options for later batches.
func (b *Builder) Reset(o Options) {
	o.MaxValue = valueLimit(o.MaxValue)
	b.opts = o
	b.enc = encoder{producer: o.Producer != nil}
	b.clear()
}

// headroom is the space reserved before the payload for the header and producer fields. A Builder keeps these
// bytes zero.
const headroom = HeaderSize + ProducerSize

func (b *Builder) clear() {
	var zeros [headroom]byte
	b.count, b.raw, b.stage = 0, b.raw[:0], append(b.stage[:0], zeros[:]...)
	b.holes, b.enc.gap = 0, 0
}

// stageBytes is the size of the staging buffer, which is small enough to stay in the CPU cache. Without it, a
// producer that fills many batches in turn would incur a cache miss for each record.
const stageBytes = 4 << 10

func (b *Builder) flushStage() { b.raw, b.stage = append(b.raw, b.stage...), b.stage[:0] }

// Count returns the number of records added since the last Finish.
func (b *Builder) Count() int { return b.count }

// Covered returns the number of offsets that the current batch covers: those of its records, and those that were skipped.
func (b *Builder) Covered() int { return b.count + b.holes }

// Skip leaves up to n offsets without a record, before the next record or at the end of the batch, which makes the batch a thinned
// one. It returns their number, which is less than n only if the batch now covers MaxHole offsets. Offsets take no sequence numbers.
func (b *Builder) Skip(n uint64) uint64 {
	n = min(n, uint64(MaxHole-b.Covered()))
	b.holes, b.enc.gap = b.holes+int(n), b.enc.gap+n
	return n
}

// Size returns the uncompressed size of the current batch.
func (b *Builder) Size() int { return b.payloadAt() + len(b.raw) + len(b.stage) - headroom }

func (b *Builder) payloadAt() int {
	if b.opts.Producer != nil {
		return HeaderSize + ProducerSize
	}
	return HeaderSize
}

// AddView is like Add, for a record read from another batch, which may have large headers.
func (b *Builder) AddView(v *View) error {
	b.rec = Record{
		Kind: v.Kind, Key: v.Key, Value: v.Value, Time: v.Time, Expiry: v.Expiry, NotBefore: v.NotBefore,
		Sequence: v.Sequence, Original: v.Original,
	}
	if v.NumHeaders() > 0 {
		b.rec.Headers = v.Shared().Headers
	}
	err := b.add(&b.rec, true)
	b.rec = Record{}
	return err
}

// Add copies a record into the batch. On error the batch is unchanged. After ErrFull the record can be added
// following a Finish; ErrRecordTooLarge and ErrMalformed are permanent.
func (b *Builder) Add(r *Record) error { return b.add(r, b.opts.LargeHeaders) }

func (b *Builder) add(r *Record, largeHeaders bool) error {
	if err := r.checkEncodable(b.opts.Kind); err != nil {
		return err
	}
	if err := r.checkLimits(b.opts.MaxValue, largeHeaders); err != nil {
		return err
	}
	if err := b.prepareDeltas(r); err != nil {
		return err
	}
	size := b.enc.size(r)
	whole := uvarintLen(uint64(size)) + size
	if b.count == MaxRecords || b.Covered() == MaxHole || b.Size()+whole > MaxSize {
		return b.sizeError(whole)
	}
	if len(b.stage)+whole > stageBytes {
		b.flushStage()
	}
	into := &b.stage
	if whole > stageBytes {
		into = &b.raw
	}
	*into = b.enc.append(slices.Grow(*into, whole), r, size)
	b.count++
	b.last, b.enc.gap = r.Sequence, 0
	return nil
}

// prepareDeltas sets the base values from which the record's time and sequence number are delta-encoded, and
// checks that sequence numbers increase.
func (b *Builder) prepareDeltas(r *Record) error {
	switch {
	case b.count == 0:
		b.first, b.enc.skipped, b.enc.baseTime = r.Sequence, 0, r.Time
	case !b.enc.producer:
	case r.Sequence <= b.last:
		return fmt.Errorf("%w: sequence %d must be greater than the previous sequence %d", ErrMalformed, r.Sequence, b.last)
	default:
		b.enc.skipped = r.Sequence - b.last - 1
	}
	return nil
}

func (b *Builder) sizeError(whole int) error {
	if b.payloadAt()+whole > MaxSize {
		return fmt.Errorf("%w: %d bytes do not fit in a batch of at most %d bytes", ErrRecordTooLarge, whole, MaxSize)
	}
	return fmt.Errorf("%w: cannot add %d bytes to a batch of %d records and %d bytes", ErrFull, whole, b.count, b.Size())
}

// Finish returns the records added since the last Finish as a newly allocated batch, and starts the next batch.
// It returns nil if the batch covers no offset. The broker's header fields are left zero.
func (b *Builder) Finish() []byte {
	if b.Covered() == 0 {
		return nil
	}
	raw := b.stage
	if len(b.raw) > 0 {
		b.flushStage()
		raw = b.raw
	}
	h := Header{
		Kind:        b.opts.Kind,
		Count:       uint32(b.Covered()),
		RawSize:     uint32(len(raw) - headroom),
		BaseTime:    b.enc.baseTime,
		HasProducer: b.opts.Producer != nil,
		BrokerTime:  b.opts.BrokerTime,
	}
	if b.holes > 0 {
		h.thin(b.count)
	}
	whole := raw[headroom-b.payloadAt():]
	var smaller bool
	if b.comp, smaller = compress(b.opts.Compression, b.comp, raw[headroom:]); smaller {
		h.Compression = b.opts.Compression
		whole = slices.Concat(whole[:b.payloadAt()], b.comp)
	} else {
		whole = bytes.Clone(whole) // unlike make, Clone skips zeroing the memory
	}
	if h.HasProducer {
		p := *b.opts.Producer
		if p.First = b.first; h.Empty() {
			p.First = p.Prev + 1
		}
		p.put(whole[HeaderSize:])
	}
	h.encode(whole)
	b.clear()
	return whole
}
