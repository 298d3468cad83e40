package batch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/kafkarecords"
)

// Hole returns a thinned batch without records that covers count offsets, from 1 to MaxHole. The broker's fields are left zero.
func Hole(kind Kind, count uint32) []byte {
	if count == 0 || count > MaxHole {
		panic(fmt.Sprintf("a hole must cover 1 to %d offsets, got %d", MaxHole, count))
	}
	b, h := make([]byte, HeaderSize), Header{Kind: kind, Count: count, Thinned: true}
	h.encode(b)
	return b
}

// IsThinned reports whether b claims to be a thinned batch.
func IsThinned(b []byte) bool { return len(b) > atAttributes && b[atAttributes]&attrThinned != 0 }

// thin marks the header as that of a thinned batch with the given number of records.
func (h *Header) thin(kept int) {
	if h.Thinned, h.Kept = true, uint16(kept); kept == 0 {
		h.Compression, h.RawSize, h.BaseTime, h.BrokerTime = None, 0, 0, false
	}
}

// Entry is the part of a record that decides whether it is kept. It is valid only during the call that receives it.
type Entry struct {
	// Index is the record's offset minus the batch's Base.
	Index int
	// Key is nil if the record has no key.
	Key []byte
	// Tombstone is set if Kafka consumers see a null value, even without a key.
	Tombstone bool
	// Time is the producer's timestamp.
	Time ident.Timestamp
}

// Thinner lists and removes the records of stored batches, without converting the Kafka form. The zero value is ready. It
// reuses four buffers, each of which grows to about the largest uncompressed batch. It is not safe for concurrent use.
type Thinner struct {
	reader Reader
	kafka  translator
	entry  Entry
	// survivors holds the uncompressed records that are kept, in the native encoding or in Kafka's.
	survivors  []byte
	compressed []byte
}

// Scan verifies the checksums of batch b, and calls visit for each record in order.
func (t *Thinner) Scan(b []byte, visit func(*Entry)) error {
	_, _, err := t.walk(b, func(e *Entry) bool {
		visit(e)
		return false
	})
	return err
}

// Thin verifies the checksums of batch b, calls keep once for each record in order, and returns a new batch with the records for which that
// was true. If those are all records, it is a copy of b. Otherwise it is a thinned batch with the same stamp, kind and offsets, and without
// producer fields. It has the same codec, unless S2 or zstd no longer saves anything, or the Kafka form would exceed MaxSize.
func (t *Thinner) Thin(b []byte, keep func(*Entry) bool) (out []byte, kept int, err error) {
	h, kept, err := t.walk(b, keep)
	if err != nil {
		return nil, 0, err
	}
	if kept == h.Records() {
		return bytes.Clone(b), kept, nil
	}
	section, _ := KafkaSectionOf(b, &h)
	h.HasProducer = false
	if h.thin(kept); h.Compression != KafkaForm {
		return t.finishNative(h, t.survivors), kept, nil
	}
	out, err = t.finishKafka(h, section)
	return out, kept, err
}

// walk collects the records to keep in t.survivors.
func (t *Thinner) walk(b []byte, keep func(*Entry) bool) (h Header, kept int, err error) {
	t.survivors = t.survivors[:0]
	switch h, err = Check(b); {
	case err != nil:
	case h.Sparse:
		err = fmt.Errorf("%w: a sparse batch is never stored", ErrKind)
	case h.Compression == KafkaForm:
		kept, err = t.walkKafka(b, &h, keep)
	default:
		kept, err = t.walkNative(b, &h, keep)
	}
	t.entry.Key = nil
	return h, kept, err
}

func (t *Thinner) walkNative(b []byte, h *Header, keep func(*Entry) bool) (kept int, err error) {
	r, e, v := &t.reader, &t.entry, &t.reader.view
	defer r.Clear()
	if err := r.open(*h, b); err != nil {
		return 0, err
	}
	for next := h.Base; r.Next(); {
		e.Index, e.Key, e.Time = int(v.Offset-h.Base), v.Key, v.Time
		if e.Tombstone = len(v.Value) == 0 && v.hasNullValue(); keep(e) {
			t.survivors = appendThinned(t.survivors, r.flags, uint64(v.Offset-next), r.rest)
			kept, next = kept+1, v.Offset+1
		}
	}
	return kept, r.err
}

// hasNullValue reports whether Kafka consumers get null for the record's empty value.
func (v *View) hasNullValue() (null bool) {
	for name, value := range v.Headers() { // only the last one counts
		null = string(name) == kafkarecords.NullsHeader && kafkarecords.ParseNulls(value).Value
	}
	return null || v.Kind == Tombstone
}

// appendThinned appends a record that follows gap missing offsets. rest is its encoding after the prefix.
func appendThinned(b []byte, flags byte, gap uint64, rest []byte) []byte {
	if gap == 0 {
		b = append(binary.AppendUvarint(b, uint64(1+len(rest))), flags)
	} else {
		b = append(binary.AppendUvarint(b, uint64(1+uvarintLen(gap)+len(rest))), flags|flagGap)
		b = binary.AppendUvarint(b, gap)
	}
	return append(b, rest...)
}

func (t *Thinner) finishNative(h Header, payload []byte) []byte {
	h.RawSize = uint32(len(payload))
	var smaller bool
	if t.compressed, smaller = compress(h.Compression, t.compressed, payload); smaller {
		payload = t.compressed
	} else {
		h.Compression = None
	}
	var head [HeaderSize]byte
	out := slices.Concat(head[:], payload)
	h.encode(out)
	return out
}

func (t *Thinner) walkKafka(b []byte, h *Header, keep func(*Entry) bool) (kept int, err error) {
	s, records, err := t.kafka.open(b, h, false)
	if err != nil {
		return 0, err
	}
	d, e, last := &t.kafka.decoder, &t.entry, int64(-1)
	for i := range h.Records() {
		rest, err := d.Skim(records)
		if err != nil || d.OffsetDelta <= last || d.OffsetDelta > int64(s.LastDelta) {
			return 0, fmt.Errorf("%w: Kafka record %d of %d is malformed", ErrCorrupt, i+1, h.Records())
		}
		e.Index, e.Key, e.Tombstone = int(d.OffsetDelta), d.Key, d.Value == nil
		if e.Time = ident.Timestamp(s.millisOf(d) * 1000); keep(e) {
			t.survivors = append(t.survivors, records[:len(records)-len(rest)]...)
			kept++
		}
		records, last = rest, d.OffsetDelta
	}
	if len(records) > 0 {
		return 0, fmt.Errorf("%w: the Kafka records are followed by trailing bytes", ErrCorrupt)
	}
	return kept, nil
}

// finishKafka compresses the survivors of the section s, and measures their native encoding for the header.
func (t *Thinner) finishKafka(h Header, s KafkaSection) (out []byte, err error) {
	if s.Data, err = s.Codec.Compress(t.survivors); err != nil {
		return nil, fmt.Errorf("compress Kafka records: %w", err)
	}
	// The producer may have compressed better. The native encoding always fits.
	fits, native := len(s.Data) <= MaxKafkaData, t.kafka.scratch[:0]
	s.Size, s.HighestMillis, s.LastDelta, h.RawSize = len(t.survivors), math.MinInt64, -1, 0
	enc, d := encoder{baseTime: h.BaseTime}, &t.kafka.decoder
	var r Record
	for rest := t.survivors; len(rest) > 0; {
		if rest, err = d.Next(rest); err != nil {
			return nil, fmt.Errorf("%w: Kafka record: %w", ErrCorrupt, err)
		}
		millis := s.millisOf(d)
		r.SetKafka(d, millis)
		enc.gap = uint64(int(d.OffsetDelta) - s.LastDelta - 1)
		s.HighestMillis, s.LastDelta = max(s.HighestMillis, millis), int(d.OffsetDelta)
		size := enc.size(&r)
		if h.RawSize += uint32(uvarintLen(uint64(size)) + size); !fits {
			native = enc.append(native, &r, size)
		}
	}
	if !fits {
		h.Compression = Zstd
		return t.finishNative(h, native), nil
	}
	return s.wrap(h, nil), nil
}
