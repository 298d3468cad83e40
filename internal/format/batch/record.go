package batch

import (
	"encoding/binary"
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/record"
)

// Bits of a record's flags byte.
const (
	flagKind      = 0x03
	flagKey       = 0x04
	flagExpiry    = 0x08
	flagNotBefore = 0x10
	flagHeaders   = 0x20
	flagOriginal  = 0x40
	flagKnown     = flagKind | flagKey | flagExpiry | flagNotBefore | flagHeaders | flagOriginal
	// flagGap is allowed only in a thinned batch. A Reader clears it along with the record's prefix.
	flagGap = 0x80
)

// minRecord is the size of the smallest record: length, flags and time.
const minRecord = 3

// Record is the input to [Builder.Add].
type Record struct {
	Kind RecordKind
	// Key is nil if the record has no key. An empty key is distinct from no key.
	Key     []byte
	Value   []byte
	Headers []record.Header
	// Time is the producer's timestamp.
	Time ident.Timestamp
	// Expiry and NotBefore are zero if unset.
	Expiry    ident.Timestamp
	NotBefore ident.Timestamp
	// Sequence is the producer's sequence number. It is encoded only in batches with producer fields.
	Sequence uint64
	// Original identifies the source record, if this is a copy made by compaction.
	Original Original
}

// Original holds the location and append time that a record had before compaction copied it. The zero value
// means that the record is not a copy, since no record has epoch 0.
type Original struct {
	Epoch      ident.Epoch
	Offset     ident.Offset
	AppendTime ident.Timestamp
}

// encoder holds the batch state needed to encode a record.
type encoder struct {
	producer bool
	baseTime ident.Timestamp
	// skipped is the number of sequence numbers between the previous record and this one.
	skipped uint64
	// gap is the number of offsets without a record that precede this one.
	gap uint64
}

// checkEncodable returns ErrMalformed if r cannot be encoded in a batch of kind k.
func (r *Record) checkEncodable(k Kind) error {
	switch {
	case r.Kind > Checkpoint:
		return fmt.Errorf("%w: unknown kind %d", ErrMalformed, r.Kind)
	case r.Kind == Tombstone && (r.Key == nil || len(r.Value) > 0):
		return fmt.Errorf("%w: a tombstone must have a key and no value", ErrMalformed)
	case r.Original != Original{} && (k != Restated || r.Original.Epoch == 0):
		return fmt.Errorf("%w: a record's original position must have a nonzero epoch and is allowed only in a batch rewritten by compaction", ErrMalformed)
	}
	return nil
}

// MaxStoredHeaderBytes limits the headers of a Kafka producer's record together with those that Quire adds, as a redrive does.
const MaxStoredHeaderBytes = record.MaxKafkaHeaderBytes + record.MaxHeaderBytes

func maxHeaderBytes(large bool) int {
	if large {
		return MaxStoredHeaderBytes
	}
	return record.MaxHeaderBytes
}

// checkLimits checks the sizes of the record's key, value and headers.
func (r *Record) checkLimits(maxValue int, largeHeaders bool) error {
	switch {
	case len(r.Key) > record.MaxKey:
		return fmt.Errorf("%w: key has %d bytes, maximum is %d", ErrRecordTooLarge, len(r.Key), record.MaxKey)
	case len(r.Value) > maxValue:
		return fmt.Errorf("%w: value has %d bytes, maximum is %d", ErrRecordTooLarge, len(r.Value), maxValue)
	case len(r.Headers) > record.MaxHeaders:
		return fmt.Errorf("%w: record has %d headers, maximum is %d", ErrRecordTooLarge, len(r.Headers), record.MaxHeaders)
	}
	if n := r.HeaderBytes(); n > maxHeaderBytes(largeHeaders) {
		return fmt.Errorf("%w: headers have %d bytes, maximum is %d", ErrRecordTooLarge, n, maxHeaderBytes(largeHeaders))
	}
	return nil
}

// HeaderBytes returns the size of the headers' names and values.
func (r *Record) HeaderBytes() (n int) {
	for i := range r.Headers {
		n += len(r.Headers[i].Key) + len(r.Headers[i].Value)
	}
	return n
}

func (r *Record) flags() byte {
	f := byte(r.Kind)
	if r.Key != nil {
		f |= flagKey
	}
	if r.Expiry != 0 {
		f |= flagExpiry
	}
	if r.NotBefore != 0 {
		f |= flagNotBefore
	}
	if len(r.Headers) > 0 {
		f |= flagHeaders
	}
	if r.Original != (Original{}) {
		f |= flagOriginal
	}
	return f
}

// timeDelta returns t-base, zigzag-encoded. Overflow is harmless, because the addition in the decoder wraps
// back.
func timeDelta(t, base ident.Timestamp) uint64 { return zigzag(int64(t) - int64(base)) }

// size returns the encoded size of r, excluding its length prefix.
func (e *encoder) size(r *Record) int {
	n := 1 + uvarintLen(timeDelta(r.Time, e.baseTime)) + len(r.Value)
	if e.producer {
		n += uvarintLen(e.skipped)
	}
	if e.gap != 0 {
		n += uvarintLen(e.gap)
	}
	if r.Key != nil {
		n += uvarintLen(uint64(len(r.Key))) + len(r.Key)
	}
	if r.Expiry != 0 {
		n += uvarintLen(timeDelta(r.Expiry, r.Time))
	}
	if r.NotBefore != 0 {
		n += uvarintLen(timeDelta(r.NotBefore, r.Time))
	}
	if o := r.Original; o != (Original{}) {
		n += uvarintLen(uint64(o.Epoch)) + uvarintLen(uint64(o.Offset)) + uvarintLen(timeDelta(o.AppendTime, r.Time))
	}
	if len(r.Headers) > 0 {
		n += uvarintLen(uint64(len(r.Headers)))
		for i := range r.Headers {
			h := &r.Headers[i]
			n += uvarintLen(uint64(len(h.Key))) + len(h.Key) + uvarintLen(uint64(len(h.Value))) + len(h.Value)
		}
	}
	return n
}

// append appends the encoding of r to b. size must be e.size(r).
func (e *encoder) append(b []byte, r *Record, size int) []byte {
	b = binary.AppendUvarint(b, uint64(size))
	atFlags := len(b)
	b = append(b, r.flags())
	if e.producer {
		b = binary.AppendUvarint(b, e.skipped)
	}
	if e.gap != 0 {
		b[atFlags] |= flagGap
		b = binary.AppendUvarint(b, e.gap)
	}
	b = binary.AppendUvarint(b, timeDelta(r.Time, e.baseTime))
	if r.Expiry != 0 {
		b = binary.AppendUvarint(b, timeDelta(r.Expiry, r.Time))
	}
	if r.NotBefore != 0 {
		b = binary.AppendUvarint(b, timeDelta(r.NotBefore, r.Time))
	}
	if o := r.Original; o != (Original{}) {
		b = binary.AppendUvarint(b, uint64(o.Epoch))
		b = binary.AppendUvarint(b, uint64(o.Offset))
		b = binary.AppendUvarint(b, timeDelta(o.AppendTime, r.Time))
	}
	if r.Key != nil {
		b = binary.AppendUvarint(b, uint64(len(r.Key)))
		b = append(b, r.Key...)
	}
	if len(r.Headers) > 0 {
		b = binary.AppendUvarint(b, uint64(len(r.Headers)))
		for i := range r.Headers {
			h := &r.Headers[i]
			b = binary.AppendUvarint(b, uint64(len(h.Key)))
			b = append(b, h.Key...)
			b = binary.AppendUvarint(b, uint64(len(h.Value)))
			b = append(b, h.Value...)
		}
	}
	return append(b, r.Value...)
}
