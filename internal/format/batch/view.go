package batch

import (
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
)

// View is a zero-copy view of a Reader's current record. Its slices point into the batch, or into the Reader's
// buffer if the batch is compressed, and are valid until the next Reset. The View itself is overwritten by each
// call to Next.
type View struct {
	Kind   RecordKind
	Offset ident.Offset
	// Sequence is zero in batches without producer fields.
	Sequence uint64
	// Key is nil if the record has no key. An empty key is non-nil.
	Key   []byte
	Value []byte
	Time  ident.Timestamp
	// AppendTime is the batch's append time or, for a copy made by compaction, that of the original record.
	AppendTime ident.Timestamp
	// Expiry and NotBefore are zero if unset.
	Expiry    ident.Timestamp
	NotBefore ident.Timestamp
	// Original identifies the source record of a copy made by compaction, and is zero otherwise.
	Original Original

	headers     []byte
	numHeaders  int
	headerBytes int
}

// parse decodes the part of a record after its flags, sequence number and offset, and reports whether it is
// valid.
func (v *View) parse(flags byte, rest []byte, h *Header) bool {
	s := scanner{b: rest}
	v.Kind = RecordKind(flags & flagKind)
	v.Time = h.BaseTime + ident.Timestamp(unzigzag(s.uvarint()))
	v.AppendTime = h.AppendTime
	v.Expiry, v.NotBefore, v.Original = 0, 0, Original{}
	if flags&^(flagKind|flagKey|flagHeaders) != 0 {
		v.parseTimes(flags, &s, h.Kind)
	}
	v.Key = nil
	if flags&flagKey != 0 {
		v.Key = s.field()
	}
	v.headers, v.numHeaders, v.headerBytes = nil, 0, 0
	if flags&flagHeaders != 0 {
		v.parseHeaders(&s)
	}
	v.Value = s.rest()
	return !s.bad && (v.Kind != Tombstone || v.Key != nil && len(v.Value) == 0)
}

// parseTimes decodes the rarely used fields Expiry, NotBefore and Original.
func (v *View) parseTimes(flags byte, s *scanner, k Kind) {
	if flags&^flagKnown != 0 {
		s.fail()
	}
	if flags&flagExpiry != 0 {
		v.Expiry = v.Time + ident.Timestamp(unzigzag(s.uvarint()))
		s.bad = s.bad || v.Expiry == 0
	}
	if flags&flagNotBefore != 0 {
		v.NotBefore = v.Time + ident.Timestamp(unzigzag(s.uvarint()))
		s.bad = s.bad || v.NotBefore == 0
	}
	if flags&flagOriginal != 0 {
		v.Original = Original{
			Epoch:      ident.Epoch(s.uvarint()),
			Offset:     ident.Offset(s.uvarint()),
			AppendTime: v.Time + ident.Timestamp(unzigzag(s.uvarint())),
		}
		v.AppendTime = v.Original.AppendTime
		s.bad = s.bad || v.Original.Epoch == 0 || k != Restated
	}
}

// parseHeaders validates the headers, so that Headers does not need to handle errors.
func (v *View) parseHeaders(s *scanner) {
	n := s.uvarint()
	start := s.rest()
	if n == 0 || n > uint64(len(start)/2) {
		s.fail()
		return
	}
	v.numHeaders = int(n)
	for range v.numHeaders {
		v.headerBytes += len(s.field()) + len(s.field())
		if s.bad {
			return
		}
	}
	v.headers = start[:len(start)-len(s.rest())]
}

// NumHeaders returns the number of headers.
func (v *View) NumHeaders() int { return v.numHeaders }

// HeaderBytes returns the size of the headers' names and values.
func (v *View) HeaderBytes() int { return v.headerBytes }

// Headers iterates over the headers in the order the producer wrote them.
func (v *View) Headers() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		s := scanner{b: v.headers}
		for range v.numHeaders {
			if !yield(s.field(), s.field()) {
				return
			}
		}
	}
}
