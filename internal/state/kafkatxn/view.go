package kafkatxn

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/batch"
)

// View tells readers which records of a partition count (X11). It comes from the committed part of the log, so an old view stays true
// below its stable offset. It is immutable, and its offsets are Kafka offsets.
type View struct {
	// End is the high watermark. Stable is the first record of the oldest open transaction, or else End. Retention may have passed it.
	End, Stable int64
	Spans       Spans
	// Removals is the least catalog.Topic.Removals for whose segments the view is valid. Spans lacks those whose records were gone by then.
	Removals uint64
}

// Aborted reports whether a producer's transactional batch at an offset below Stable was aborted.
func (v *View) Aborted(id batch.ProducerID, offset int64) bool {
	list := v.Spans.list
	i, found := slices.BinarySearchFunc(list, Span{Producer: id, First: offset}, compareSpans)
	return found || i > 0 && list[i-1].Producer == id && offset < list[i-1].End
}

// Span is an aborted transaction: the transactional batches of Producer from First up to End. Other producers' batches may lie between them.
type Span struct {
	Producer   batch.ProducerID
	First, End int64
}

func compareSpans(a, b Span) int {
	return cmp.Or(bytes.Compare(a.Producer[:], b.Producer[:]), cmp.Compare(a.First, b.First))
}

func (s Span) digest() uint64 {
	b := append(make([]byte, 0, spanBytes), s.Producer[:]...)
	return xxh3.Hash(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, uint64(s.First)), uint64(s.End)))
}

// Spans is an immutable set of spans, which views share.
type Spans struct {
	list   []Span
	digest uint64
}

// NewSpans returns the set of the spans in a list, which it keeps.
func NewSpans(list []Span) Spans {
	slices.SortFunc(list, compareSpans)
	s := Spans{list: list}
	for _, span := range list {
		s.digest += span.digest()
	}
	return s
}

// Len returns the number of spans.
func (s Spans) Len() int { return len(s.list) }

// All returns the spans by producer and offset. The caller must not modify the result.
func (s Spans) All() []Span { return s.list }

// Digest identifies the set, so that a node that has it need not receive it again. It is 0 for the empty set.
func (s Spans) Digest() uint64 { return s.digest }

// Without returns the spans that are not gone.
func (s Spans) Without(gone func(Span) bool) Spans {
	var kept []Span
	for _, span := range s.list {
		if !gone(span) {
			kept = append(kept, span)
		}
	}
	return NewSpans(kept)
}

func (s Spans) with(span Span) Spans {
	i, _ := slices.BinarySearchFunc(s.list, span, compareSpans)
	return Spans{slices.Concat(s.list[:i], []Span{span}, s.list[i:]), s.digest + span.digest()}
}
