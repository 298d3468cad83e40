package batch

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
)

// Reader iterates over the records of a batch:
//
//	if err := r.Reset(b); err != nil { … }
//	for r.Next() {
//		v := r.Record()
//		…
//	}
//	if err := r.Err(); err != nil { … }
//
// It allocates only a decompression buffer of at most MaxSize, which it reuses for later batches. A batch in the Kafka form is
// decompressed only once a record is needed. A Reader is not safe for concurrent use.
type Reader struct {
	header   Header
	producer Producer
	view     View
	err      error

	data      []byte       // the records not yet read
	left      int          // number of records not yet read
	next      ident.Offset // lowest possible offset of the next record
	seq       uint64       // lowest possible sequence number of the next record
	skippedTo ident.Offset // in a thinned batch, the offset at which the last Skip ended
	raw       []byte       // decompression buffer
	// kafkaForm is the whole batch if it is in the Kafka form. packed is set until that has been decompressed, and left is 0 until then.
	kafkaForm []byte
	packed    bool

	// These fields keep the current record in encoded form, so that Pick can copy it: its flags byte, and the
	// bytes that follow its flags, sequence number and offset.
	flags byte
	rest  []byte
}

// Reset verifies the checksums of batch b and positions the Reader before its first record. The Reader retains
// b until the next Reset and does not modify it.
func (r *Reader) Reset(b []byte) error {
	c := Verify(b)
	return r.ResetVerified(&c)
}

// Verified is a batch together with the result of Check, which lets one goroutine verify a batch and another read it.
type Verified struct {
	data   []byte
	header Header
	err    error
}

// Verify calls Check on batch b. The caller must not modify b afterwards.
func Verify(b []byte) Verified {
	h, err := Check(b)
	return Verified{b, h, err}
}

// ResetVerified is like Reset for a batch that has been verified. It returns the error of that verification.
func (r *Reader) ResetVerified(c *Verified) error {
	if c.err != nil {
		r.Clear()
		r.err = c.err
		return c.err
	}
	return r.open(c.header, c.data)
}

// open starts reading batch b, whose header h was returned by Check.
func (r *Reader) open(h Header, b []byte) error {
	r.Clear()
	r.header = h
	if h.HasProducer {
		if r.producer, r.err = parseProducer(b[HeaderSize:]); r.err != nil {
			return r.err
		}
	}
	r.next, r.seq = h.Base, r.producer.First
	if h.Compression == KafkaForm {
		r.kafkaForm, r.packed = b, true
		return nil
	}
	r.data = b[h.PayloadAt():]
	if h.Compression != None {
		if cap(r.raw) < int(h.RawSize) {
			r.raw = make([]byte, h.RawSize)
		}
		r.raw = r.raw[:h.RawSize]
		if r.err = decompress(h.Compression, r.raw, r.data); r.err != nil {
			return r.err
		}
		r.data = r.raw
	}
	r.left = h.Records()
	return nil
}

// expand decompresses r.kafkaForm if that is still necessary, and reports whether that has made records available. strict is passed to
// translator.translate.
func (r *Reader) expand(strict bool) bool {
	if !r.packed {
		return false
	}
	t := acquireTranslator()
	defer t.release()
	if r.packed = false; cap(r.raw) < int(r.header.RawSize) {
		r.raw = make([]byte, r.header.RawSize)
	}
	if r.data, r.err = t.translate(r.raw[:0], r.kafkaForm, &r.header, strict); r.err != nil {
		return false
	}
	r.raw, r.left = r.data, r.header.Records()
	return true
}

// KafkaForm returns the current batch if it is in the Kafka form, and otherwise nil. untouched is set if no record of such a
// batch has been read or skipped.
func (r *Reader) KafkaForm() (b []byte, untouched bool) { return r.kafkaForm, r.packed }

// Clear drops the reference to the batch but keeps the decompression buffer.
func (r *Reader) Clear() { *r = Reader{raw: r.raw} }

// Header returns the header of the current batch.
func (r *Reader) Header() *Header { return &r.header }

// Producer returns the producer fields and reports whether the batch has them.
func (r *Reader) Producer() (Producer, bool) { return r.producer, r.header.HasProducer }

// Record returns the current record. The next call to Next overwrites it.
func (r *Reader) Record() *View { return &r.view }

// Err returns the error that stopped the iteration, if any.
func (r *Reader) Err() error { return r.err }

// Next advances to the next record. It returns false at the end of the batch or on error.
func (r *Reader) Next() bool {
	if r.left == 0 && !r.expand(false) {
		return false
	}
	body, ok := r.body()
	if !ok || !r.parsePrefix(body) || !r.view.parse(r.flags, r.rest, &r.header) {
		return r.fail("is malformed")
	}
	if r.left--; r.left == 0 && len(r.data) > 0 {
		return r.fail("is followed by trailing bytes")
	}
	return true
}

// Skip skips up to n records. Where possible it decodes only their lengths.
//
// In a thinned batch it skips n offsets, from the end of the previous record or Skip. The next record may then have a later offset.
func (r *Reader) Skip(n int) {
	if n > 0 {
		r.expand(false)
	}
	if r.header.Thinned {
		r.skipThinned(max(r.skippedTo, r.next) + ident.Offset(max(n, 0)))
		return
	}
	for ; n > 0 && r.left > 0; n-- {
		body, ok := r.body()
		if ok && !r.header.Sparse && !r.header.HasProducer {
			r.next++
		} else if !ok || !r.parsePrefix(body) {
			r.fail("is malformed")
			return
		}
		if r.left--; r.left == 0 && len(r.data) > 0 {
			r.fail("is followed by trailing bytes")
		}
	}
}

// SkipTo skips the records of a stored batch that precede an offset, and reports whether the next record has that offset. If
// not, Err distinguishes a corrupt batch from a removed record, and later records can still be read.
func (r *Reader) SkipTo(at ident.Offset) bool {
	if r.expand(false); r.header.Thinned {
		return r.skipThinned(at)
	}
	r.Skip(int(at - min(at, r.next)))
	return r.left > 0 && r.next == at
}

func (r *Reader) skipThinned(to ident.Offset) (found bool) {
	for r.skippedTo = max(r.skippedTo, to); r.left > 0; {
		data, next, seq, view := r.data, r.next, r.seq, r.view.Offset
		if body, ok := r.body(); !ok || !r.parsePrefix(body) {
			r.fail("is malformed")
		} else if r.view.Offset >= to {
			found = r.view.Offset == to
			r.data, r.next, r.seq, r.view.Offset = data, next, seq, view
			break
		} else if r.left--; r.left == 0 && len(r.data) > 0 {
			r.fail("is followed by trailing bytes")
		}
	}
	return found
}

// body consumes the next length-prefixed record.
func (r *Reader) body() ([]byte, bool) {
	s := scanner{b: r.data}
	body := s.field()
	r.data = s.rest()
	return body, !s.bad
}

// parsePrefix decodes a record's flags, sequence number and offset, and reports whether they are valid.
func (r *Reader) parsePrefix(body []byte) bool {
	if len(body) == 0 {
		return false
	}
	r.flags = body[0]
	s := scanner{b: body[1:]}
	if r.header.HasProducer {
		skipped := s.uvarint()
		r.view.Sequence = r.seq + skipped
		r.seq = r.view.Sequence + 1
		// The first record's sequence number must equal Producer.First, and none may overflow.
		if r.view.Sequence < skipped || r.seq == 0 || skipped != 0 && r.atFirst() {
			return false
		}
	}
	var gap uint64
	if r.header.Sparse {
		if gap = s.uvarint(); gap != 0 && r.atFirst() {
			return false
		}
	} else if r.header.Thinned {
		if r.flags&flagGap != 0 {
			if r.flags, gap = r.flags&^flagGap, s.uvarint(); gap == 0 {
				return false
			}
		}
		if gap >= uint64(r.header.End()-r.next) {
			return false
		}
	}
	r.view.Offset = r.next + ident.Offset(gap)
	r.next = r.view.Offset + 1
	r.rest = s.rest()
	return !s.bad && uint64(r.view.Offset) >= gap && r.next != 0
}

func (r *Reader) atFirst() bool { return r.left == r.header.Records() }

func (r *Reader) fail(what string) bool {
	r.err = fmt.Errorf("%w: record %d of %d %s", ErrCorrupt, r.header.Records()-r.left+1, r.header.Records(), what)
	r.left = 0
	return false
}
