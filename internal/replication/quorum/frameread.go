package quorum

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// DecodeMessage decodes a message written by AppendMessage. The returned batches alias payload. If body is
// malformed, or payload does not have the length that body declares, it returns a *status.Error with code
// protocol_violation; for a newer frame version the code is version_unsupported.
func DecodeMessage(body, payload []byte) (Message, error) {
	if len(body) > 0 && body[0] > FrameVersion {
		return Message{}, status.New(status.VersionMismatch,
			"unsupported replication message version %d, this broker supports version %d", body[0], FrameVersion)
	}
	if len(body) < 3 || body[0] != FrameVersion {
		return Message{}, status.New(status.ProtocolViolation, "invalid replication message header (message has %d bytes)", len(body))
	}
	r := frameReader{Scanner: varint.Scanner{Rest: body[3:]}}
	m := Message{Kind: Kind(body[1])}
	r.message(&m, parts(body[2]), payload)
	if r.Bad || len(r.Rest) > 0 || m.parts() != parts(body[2]) || m.Kind == 0 || m.Kind > Sealed || m.Rejection > Closed {
		return Message{}, status.New(status.ProtocolViolation, "malformed replication message")
	}
	return m, nil
}

// frameReader decodes the fields that frameWriter encodes.
type frameReader struct {
	varint.Scanner
	known identities
	last  ident.Offset
}

func (r *frameReader) message(m *Message, p parts, payload []byte) {
	m.From, m.To = r.identity(), r.identity()
	m.Owner = r.owner()
	m.Range, m.Epoch = ident.RangeID(r.Uvarint()), ident.Epoch(r.Uvarint())
	id := ident.SegmentID(r.Uvarint())
	m.Seq = r.Uvarint()
	if p&partSegment != 0 {
		r.segment(&m.Segment)
	}
	m.Segment.ID = id
	m.At = r.offset()
	m.Commit = r.offset()
	m.Confirm = r.Uvarint()
	if p&partChain != 0 {
		m.Chain = r.digest()
	}
	if p&partBatches != 0 {
		payload = r.batches(m, payload)
	}
	r.Bad = r.Bad || len(payload) > 0
	if p&partAnswer != 0 {
		m.Rejection = Rejection(r.byte())
		m.Promise = ident.Epoch(r.Uvarint())
		m.By = r.identity()
		m.Next = r.offset()
	}
	if p&partTail != 0 {
		t := &m.Tail
		t.End, t.Chain, t.Users, t.Bytes, t.LastTime = r.extent()
	}
	if p&partHolder != 0 {
		m.Holder = r.owner()
	}
	if p&partSeal != 0 {
		s := &m.Seal
		s.End, s.Digest, s.Users, s.Bytes, s.LastTime = r.extent()
	}
	if p&partPriority != 0 {
		m.Priority = batch.Priority(r.byte())
		r.Bad = r.Bad || m.Priority > batch.Essential
	}
}

func (r *frameReader) byte() byte {
	if b := r.Take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *frameReader) offset() ident.Offset {
	r.last = ident.Offset(r.Difference(uint64(r.last)))
	return r.last
}

func (r *frameReader) digest() uint64 {
	if b := r.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (r *frameReader) identity() (i ident.Incarnation) {
	known := r.known.list[:r.known.n]
	switch at := int(r.byte()); {
	case at == 0:
		return i
	case at <= len(known):
		return known[at-1]
	case at > len(known)+1 || at > len(r.known.list):
		r.Bad = true
		return i
	}
	copy(i[:], r.Take(uint64(len(i))))
	r.Bad = r.Bad || i.IsZero() || slices.Contains(known, i) // such an ID must use the short encoding
	r.known.list[r.known.n] = i
	r.known.n++
	return i
}

func (r *frameReader) owner() catalog.Owner {
	return catalog.Owner{Store: r.identity(), Process: r.identity()}
}

func (r *frameReader) segment(s *Segment) {
	s.Epoch, s.Base = ident.Epoch(r.Uvarint()), r.offset()
	s.UserBefore = r.Difference(uint64(s.Base))
	s.Chain = r.digest()
	s.Writer = r.owner()
	n := r.Uvarint()
	if n > catalog.MaxSlots {
		r.Bad = true
		return
	}
	if n > 0 {
		s.Replicas = make([]ident.StoreID, n)
	}
	for i := range s.Replicas {
		s.Replicas[i] = r.identity()
	}
	s.NotBefore = ident.Timestamp(r.Uvarint())
}

func (r *frameReader) extent() (end ident.Offset, chain, users, bytes uint64, last ident.Timestamp) {
	return r.offset(), r.digest(), r.Uvarint(), r.Uvarint(), ident.Timestamp(r.Uvarint())
}

// batches slices m.Batches out of payload and returns the remaining bytes.
func (r *frameReader) batches(m *Message, payload []byte) []byte {
	n := r.Uvarint()
	if n > uint64(len(r.Rest)) { // each batch length takes at least one byte
		r.Bad = true
		return nil
	}
	m.Batches = make([][]byte, n)
	for i := range m.Batches {
		size := r.Uvarint()
		if size > uint64(len(payload)) {
			r.Bad = true
			return nil
		}
		m.Batches[i], payload = payload[:size:size], payload[size:]
	}
	return payload
}
