// Package kafkarecords reads the record section of a Kafka batch (magic 2), which is everything after the batch's header,
// and implements its codecs. Package kafkabatch uses it to validate a producer's batch, and package batch to read one that is
// stored as it was sent. It does no I/O.
package kafkarecords

import (
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/quirelog/quire/record"
)

// ErrMalformed means that the bytes are not a record.
var ErrMalformed = errors.New("the fields of the record do not match its length")

// Decoder decodes one record at a time into its exported fields, whose bytes refer to the input. It allocates only when the
// name of a header differs from that in the previous record. The zero value is ready.
type Decoder struct {
	// TimeDelta, in milliseconds, and OffsetDelta are relative to the batch's header.
	TimeDelta, OffsetDelta int64
	// Key and Value are nil for null.
	Key, Value []byte
	// Headers ends with a NullsHeader if the record needs one. HeaderBytes is the size of the names and values of the others.
	Headers     []record.Header
	HeaderBytes int
	// Overlong is set if a varint has more bytes than it needs, which not every client can read.
	Overlong bool

	headers [record.MaxHeaders + 1]record.Header
	nulls   []byte
}

// Tombstone reports whether the record deletes its key.
func (d *Decoder) Tombstone() bool { return d.Value == nil && d.Key != nil }

// Clear drops the references to the input.
func (d *Decoder) Clear() {
	d.Key, d.Value = nil, nil
	for i := range d.headers {
		d.headers[i].Value = nil
	}
}

// HasRecord reports whether an uncompressed section is long enough for its first record.
func HasRecord(section []byte) bool {
	size, n := binary.Varint(section)
	return n != 0 && size <= int64(len(section)-n)
}

// Next decodes the first record of an uncompressed section, and returns the rest.
func (d *Decoder) Next(section []byte) (rest []byte, err error) {
	outer := scanner{b: section}
	body := outer.bytes()
	if len(body) == 0 {
		return nil, ErrMalformed
	}
	in := scanner{b: body, at: 1} // the attributes are unused
	d.TimeDelta, d.OffsetDelta, d.Key, d.Value = in.varint(), in.varint(), in.bytes(), in.bytes()
	if err := d.decodeHeaders(&in); err != nil {
		return nil, err
	}
	if in.failed || in.at < len(body) {
		return nil, ErrMalformed
	}
	d.Overlong = outer.overlong || in.overlong
	return section[outer.at:], nil
}

// Skim is like Next for a section that has been validated. It sets only the deltas, the key and the value.
func (d *Decoder) Skim(section []byte) (rest []byte, err error) {
	outer := scanner{b: section}
	in := scanner{b: outer.bytes(), at: 1}
	if len(in.b) == 0 {
		return nil, ErrMalformed
	}
	if d.TimeDelta, d.OffsetDelta, d.Key, d.Value = in.varint(), in.varint(), in.bytes(), in.bytes(); in.failed {
		return nil, ErrMalformed
	}
	return section[outer.at:], nil
}

func (d *Decoder) decodeHeaders(in *scanner) error {
	count := in.varint()
	switch {
	case count < 0:
		return ErrMalformed
	case count > record.MaxHeaders:
		return fmt.Errorf("a record must have at most %d headers, got %d", record.MaxHeaders, count)
	}
	d.Headers, d.HeaderBytes = d.headers[:count], 0
	missing := Nulls{Value: d.Value == nil && d.Key == nil}
	for i := range d.Headers {
		h, name := &d.Headers[i], in.bytes()
		switch {
		case name == nil:
			return ErrMalformed
		case string(name) == h.Key:
		case len(name) > record.MaxHeaderBytes:
			return fmt.Errorf("the name of a header must have at most %d bytes, got %d", record.MaxHeaderBytes, len(name))
		case !utf8.Valid(name):
			return errors.New("the name of a header must be UTF-8")
		default:
			h.Key = string(name)
		}
		if h.Value = in.bytes(); h.Value == nil {
			missing.Headers |= 1 << i
		}
		d.HeaderBytes += len(name) + len(h.Value)
	}
	if missing != (Nulls{}) || count > 0 && d.Headers[count-1].Key == NullsHeader {
		d.nulls = missing.AppendText(d.nulls[:0])
		d.Headers = append(d.Headers, record.Header{Key: NullsHeader, Value: d.nulls})
	}
	return nil
}

// scanner reads the fields of records. After a failure it returns zero values.
type scanner struct {
	b                []byte
	at               int
	failed, overlong bool
}

func (s *scanner) varint() int64 {
	switch b := s.b[s.at:]; {
	case len(b) > 0 && b[0] < 0x80:
		s.at++
		return unzigzag(int64(b[0]))
	case len(b) > 1 && b[1]-1 < 0x7f: // two bytes, of which the second is not zero
		s.at += 2
		return unzigzag(int64(b[0]&0x7f) | int64(b[1])<<7)
	}
	v, n := binary.Varint(s.b[s.at:])
	if n <= 0 {
		s.at, s.failed = len(s.b), true
		return 0
	}
	s.at += n
	s.overlong = s.overlong || s.b[s.at-1] == 0
	return v
}

func unzigzag(v int64) int64 { return v>>1 ^ -(v & 1) }

// bytes reads a length and that many bytes. It returns nil for null.
func (s *scanner) bytes() []byte {
	n := s.varint()
	if n < -1 || n > int64(len(s.b)-s.at) {
		s.at, s.failed = len(s.b), true
	}
	if n == -1 || s.failed {
		return nil
	}
	from := s.at
	s.at += int(n)
	return s.b[from:s.at:s.at]
}
