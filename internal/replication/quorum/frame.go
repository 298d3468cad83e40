package quorum

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// FrameVersion is the version of the messages that AppendMessage writes.
const FrameVersion = 1

// parts is a bit set of the optional sections of an encoded message. A section is present only if it is not
// zero.
type parts uint8

const (
	partSegment parts = 1 << iota // the segment's fields other than its ID
	partChain
	partBatches
	partAnswer
	partTail
	partHolder
	partSeal
	partPriority
)

func (m *Message) parts() (p parts) {
	add := func(part parts, there bool) {
		if there {
			p |= part
		}
	}
	s := &m.Segment
	add(partSegment, s.Epoch != 0 || s.Base != 0 || s.UserBefore != 0 || s.Chain != 0 || !s.Writer.IsZero() ||
		len(s.Replicas) > 0 || s.NotBefore != 0)
	add(partChain, m.Chain != 0)
	add(partBatches, len(m.Batches) > 0)
	add(partAnswer, m.Rejection != OK || m.Promise != 0 || !m.By.IsZero() || m.Next != 0)
	add(partTail, m.Tail != Tail{})
	add(partHolder, !m.Holder.IsZero())
	add(partSeal, m.Seal != catalog.Seal{})
	add(partPriority, m.Priority != batch.Ordinary)
	return p
}

// typicalMessageBytes is enough for an Append to three replicas, or for its response.
const typicalMessageBytes = 160

// AppendMessage appends the encoding of m to b, without the batches. The caller sends those after it,
// concatenated and unchanged. FORMAT.md describes the layout.
func AppendMessage(b []byte, m *Message) []byte {
	p := m.parts()
	w := frameWriter{b: append(slices.Grow(b, typicalMessageBytes), FrameVersion, byte(m.Kind), byte(p))}
	w.identity(m.From)
	w.identity(m.To)
	w.owner(m.Owner)
	w.numbers(uint64(m.Range), uint64(m.Epoch), uint64(m.Segment.ID), m.Seq)
	if p&partSegment != 0 {
		w.segment(&m.Segment)
	}
	w.offset(m.At)
	w.offset(m.Commit)
	w.numbers(m.Confirm)
	if p&partChain != 0 {
		w.digest(m.Chain)
	}
	if p&partBatches != 0 {
		w.numbers(uint64(len(m.Batches)))
		for _, b := range m.Batches {
			w.numbers(uint64(len(b)))
		}
	}
	if p&partAnswer != 0 {
		w.b = append(w.b, byte(m.Rejection))
		w.numbers(uint64(m.Promise))
		w.identity(m.By)
		w.offset(m.Next)
	}
	if p&partTail != 0 {
		t := &m.Tail
		w.extent(t.End, t.Chain, t.Users, t.Bytes, t.LastTime)
	}
	if p&partHolder != 0 {
		w.owner(m.Holder)
	}
	if p&partSeal != 0 {
		s := &m.Seal
		w.extent(s.End, s.Digest, s.Users, s.Bytes, s.LastTime)
	}
	if p&partPriority != 0 {
		w.b = append(w.b, byte(m.Priority))
	}
	return w.b
}

// frameWriter encodes the fields of a message. An ID is written in full the first time and as an index after
// that. An offset is written as the difference from the previous offset.
type frameWriter struct {
	b     []byte
	known identities
	last  ident.Offset
}

// identities lists the store and process IDs of a message in order of first appearance.
type identities struct {
	list [catalog.MaxSlots + 9]ident.Incarnation
	n    int
}

func (w *frameWriter) numbers(xs ...uint64) {
	for _, x := range xs {
		w.b = binary.AppendUvarint(w.b, x)
	}
}

func (w *frameWriter) offset(o ident.Offset) {
	w.b = varint.AppendDifference(w.b, uint64(o), uint64(w.last))
	w.last = o
}

func (w *frameWriter) digest(x uint64) { w.b = binary.LittleEndian.AppendUint64(w.b, x) }

func (w *frameWriter) identity(i ident.Incarnation) {
	known := w.known.list[:w.known.n]
	switch at := slices.Index(known, i); {
	case i.IsZero():
		w.b = append(w.b, 0)
	case at >= 0:
		w.b = append(w.b, byte(at+1))
	default:
		w.b = append(append(w.b, byte(len(known)+1)), i[:]...)
		w.known.list[w.known.n] = i
		w.known.n++
	}
}

func (w *frameWriter) owner(o catalog.Owner) {
	w.identity(o.Store)
	w.identity(o.Process)
}

func (w *frameWriter) segment(s *Segment) {
	w.numbers(uint64(s.Epoch))
	w.offset(s.Base)
	w.b = varint.AppendDifference(w.b, s.UserBefore, uint64(s.Base))
	w.digest(s.Chain)
	w.owner(s.Writer)
	w.numbers(uint64(len(s.Replicas)))
	for _, r := range s.Replicas {
		w.identity(r)
	}
	w.numbers(uint64(s.NotBefore))
}

// extent encodes the end offset, checksum, record count, size and last append time of a segment or of a prefix
// of one.
func (w *frameWriter) extent(end ident.Offset, chain, users, bytes uint64, last ident.Timestamp) {
	w.offset(end)
	w.digest(chain)
	w.numbers(users, bytes, uint64(last))
}
