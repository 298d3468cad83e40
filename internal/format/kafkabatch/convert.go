package kafkabatch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// The first and last millisecond of the years 0 to 9999.
const minTime, maxTime = -62_167_219_200_000, 253_402_300_799_999

// ConvertBytes estimates the memory that Convert needs with a buffer of the given size, including the buffer and the result.
func (b *Batch) ConvertBytes(buffer int) int {
	raw := buffer
	if b.codec == noCodec {
		raw = len(b.payload)
	}
	return buffer + raw + min(raw, batch.MaxSize)
}

// Convert returns the records as batches with the fields of batch.KafkaProducer. There are several if one cannot hold them
// all, and the same input is always cut in the same places. They are compressed if b was.
//
// Convert decompresses into buffer, which must not exceed MaxBytes. If it is too small, Convert fails with
// ErrShortBuffer, or with ErrTooLarge if no buffer would do. The result refers to neither b nor buffer.
func (b *Batch) Convert(buffer []byte, maxValueBytes int) (pieces [][]byte, err error) {
	raw, err := b.codec.decompress(b.payload, buffer)
	switch {
	case errors.Is(err, ErrShortBuffer) && len(buffer) >= MaxBytes:
		return nil, errTooManyBytes
	case errors.Is(err, ErrShortBuffer):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w: decompress: %w", ErrInvalid, err)
	}
	c := converters.Get().(*converter)
	defer c.release(len(raw))
	options := batch.Options{MaxValue: maxValueBytes, Producer: batch.KafkaProducer()}
	if b.codec != noCodec {
		options.Compression = batch.S2
	}
	c.builder.Reset(options)
	in := scanner{rest: raw}
	for i := range b.count {
		if err = c.decode(in.bytes(), b.baseTime); err == nil {
			pieces, err = c.add(pieces, maxValueBytes)
		}
		if err != nil {
			return nil, &RecordError{i, err}
		}
	}
	if len(in.rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes follow its last record", ErrInvalid, len(in.rest))
	}
	return append(pieces, c.builder.Finish()), nil
}

// converter holds the buffers of a conversion.
type converter struct {
	builder batch.Builder
	record  batch.Record
	// headers keeps the names of the previous record's headers, which the next one usually repeats.
	headers [record.MaxHeaders + 1]record.Header
	nulls   []byte
}

var converters = sync.Pool{New: func() any { return new(converter) }}

// release returns c to the pool, unless it has grown beyond the batches that clients send by default.
func (c *converter) release(rawBytes int) {
	if rawBytes <= 2<<20 {
		c.record = batch.Record{}
		for i := range c.headers {
			c.headers[i].Value = nil
		}
		converters.Put(c)
	}
}

var errMalformedRecord = fmt.Errorf("%w: the fields of the record do not match its length", ErrInvalid)

// decode parses a record into c.record.
func (c *converter) decode(encoded []byte, baseTime int64) error {
	if len(encoded) == 0 {
		return errMalformedRecord
	}
	in, r := scanner{rest: encoded[1:]}, &c.record // the attributes are unused
	millis := baseTime + in.varint()
	in.varint() // the offset follows from the position
	r.Kind, r.Time, r.Key, r.Value = batch.Value, ident.Timestamp(millis*1000), in.bytes(), in.bytes()
	if r.Value == nil && r.Key != nil {
		r.Kind = batch.Tombstone
	}
	if err := c.decodeHeaders(&in); err != nil {
		return err
	}
	if in.failed || len(in.rest) > 0 {
		return errMalformedRecord
	}
	if millis < minTime || millis > maxTime {
		return fmt.Errorf("%w: %d is not a number of milliseconds in the years 0 to 9999", ErrTimestamp, millis)
	}
	return nil
}

func (c *converter) decodeHeaders(in *scanner) error {
	r, count := &c.record, in.varint()
	switch {
	case count < 0:
		return errMalformedRecord
	case count > record.MaxHeaders:
		return fmt.Errorf("%w: a record must have at most %d headers, got %d", ErrInvalid, record.MaxHeaders, count)
	}
	r.Headers = c.headers[:count]
	missing := nulls{value: r.Value == nil && r.Key == nil}
	for i := range r.Headers {
		h, name := &r.Headers[i], in.bytes()
		switch {
		case name == nil:
			return errMalformedRecord
		case string(name) == h.Key:
		case len(name) > record.MaxHeaderBytes:
			return fmt.Errorf("%w: the headers of a record must have at most %d bytes", ErrInvalid, record.MaxHeaderBytes)
		case !utf8.Valid(name):
			return fmt.Errorf("%w: the name of a header must be UTF-8", ErrInvalid)
		default:
			h.Key = string(name)
		}
		if h.Value = in.bytes(); h.Value == nil {
			missing.headers |= 1 << i
		}
	}
	if missing != (nulls{}) || count > 0 && r.Headers[count-1].Key == NullsHeader {
		c.nulls = missing.appendText(c.nulls[:0])
		r.Headers = append(r.Headers, record.Header{Key: NullsHeader, Value: c.nulls})
	}
	return nil
}

// add adds c.record to the current piece. If that is full, it appends it to pieces and starts the next.
func (c *converter) add(pieces [][]byte, maxValueBytes int) ([][]byte, error) {
	c.record.Sequence = uint64(c.builder.Count() + 1)
	switch err := c.builder.Add(&c.record); {
	case err == nil:
		return pieces, nil
	case errors.Is(err, batch.ErrFull):
		return c.add(append(pieces, c.builder.Finish()), maxValueBytes)
	case len(c.record.Value) > maxValueBytes:
		return nil, fmt.Errorf("%w: %w", ErrTooLarge, err)
	default:
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
}

// scanner reads the fields of records. After a failure it returns zero values.
type scanner struct {
	rest   []byte
	failed bool
}

func (s *scanner) varint() int64 {
	v, n := binary.Varint(s.rest)
	if n <= 0 {
		*s = scanner{failed: true}
		return 0
	}
	s.rest = s.rest[n:]
	return v
}

// bytes reads a length and that many bytes. It returns nil for null.
func (s *scanner) bytes() []byte {
	n := s.varint()
	if n < -1 || n > int64(len(s.rest)) {
		*s = scanner{failed: true}
	}
	if n == -1 || s.failed {
		return nil
	}
	b := s.rest[:n:n]
	s.rest = s.rest[n:]
	return b
}
