package kafkatxn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
)

// These encodings are described in internal/state/producers/FORMAT.md.

const partitionVersion = 1

var errPartitionEncoding = errors.New("a record about Kafka's transactions is malformed or has an unsupported version")

// PartitionStep is a begin or a marker for one partition.
type PartitionStep struct {
	// ID is the producer ID of the transaction's batches in that partition.
	ID   batch.ProducerID
	Txn  Txn
	Step Step
}

// Valid reports whether the step can be logged.
func (s *PartitionStep) Valid() bool {
	return s.Step >= Begin && s.Step <= Abort && s.Txn.Epoch >= 0 && s.ID != batch.ProducerID{}
}

// Encode returns the step as it is logged. Only a begin keeps the name.
func (s *PartitionStep) Encode() []byte {
	b := append(make([]byte, 0, 128), partitionVersion, byte(s.Step))
	return appendPart(append(b, s.ID[:]...), Part{s.Txn, s.Step == Begin})
}

// DecodePartitionStep is the inverse of PartitionStep.Encode.
func DecodePartitionStep(b []byte) (PartitionStep, error) {
	in := partitionScanner{varint.Scanner{Rest: b}}
	in.require(in.Uvarint() == partitionVersion)
	s := PartitionStep{Step: Step(in.upTo(uint64(Abort))), ID: in.id()}
	part := in.part()
	s.Txn = part.Txn
	in.require(s.Valid() && part.Open == (s.Step == Begin))
	return s, in.finish()
}

func appendPart(b []byte, p Part) []byte {
	t := &p.Txn
	for _, n := range []uint64{uint64(t.Producer), uint64(t.Epoch), t.Number, t.Timeline} {
		b = binary.AppendUvarint(b, n)
	}
	if !p.Open {
		return append(b, 0)
	}
	b = append(b, 1)
	for _, s := range []string{t.Tenant, t.Identity, t.ID} {
		b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
	}
	return b
}

// Encode returns a snapshot. It includes the uncommitted changes, because it follows them in the log.
func (x *Partition) Encode() []byte {
	b := binary.AppendUvarint([]byte{partitionVersion}, uint64(len(x.producers)))
	for _, id := range slices.SortedFunc(maps.Keys(x.producers), func(a, b batch.ProducerID) int { return bytes.Compare(a[:], b[:]) }) {
		p := x.producers[id]
		b = binary.AppendUvarint(appendPart(append(b, id[:]...), p.Part), uint64(p.Since))
		if b = binary.AppendUvarint(b, uint64(p.End-p.First)); p.hasRecords() {
			b = binary.AppendUvarint(b, uint64(p.First))
		}
	}
	spans := x.spans
	for i := range x.uncommitted {
		if c := &x.uncommitted[i]; c.ended == Abort {
			spans = spans.with(c.span())
		}
	}
	return spans.Append(b)
}

// DecodePartition is the inverse of Partition.Encode.
func DecodePartition(b []byte) (x Partition, err error) {
	in := partitionScanner{varint.Scanner{Rest: b}}
	in.require(in.Uvarint() == partitionVersion)
	var last batch.ProducerID
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		id := in.id()
		p := Producer{in.part(), ident.Timestamp(in.Uvarint()), -1, -1}
		if length := in.offset(); length > 0 {
			p.First = in.offset()
			p.End, x.firsts = p.First+length, append(x.firsts, p.First)
			in.require(p.Open && p.End > p.First)
		}
		in.require(bytes.Compare(last[:], id[:]) < 0 && p.Txn.Number > 0)
		x.set(id, p)
		last = id
	}
	slices.Sort(x.firsts)
	x.spans = in.spans()
	return x, in.finish()
}

// Append appends the encoding of the spans, which is never empty.
func (s Spans) Append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(s.list)))
	for _, span := range s.list {
		b = append(b, span.Producer[:]...)
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(span.End-span.First)), uint64(span.First))
	}
	return b
}

// DecodeSpans is the inverse of Spans.Append.
func DecodeSpans(b []byte) (Spans, error) {
	in := partitionScanner{varint.Scanner{Rest: b}}
	s := in.spans()
	return s, in.finish()
}

// partitionScanner decodes steps and snapshots. Its results are meaningless unless finish returns nil.
type partitionScanner struct{ varint.Scanner }

func (in *partitionScanner) require(ok bool) { in.Bad = in.Bad || !ok }

func (in *partitionScanner) finish() error {
	if in.Bad || len(in.Rest) > 0 {
		return errPartitionEncoding
	}
	return nil
}

func (in *partitionScanner) upTo(limit uint64) uint64 {
	n := in.Uvarint()
	in.require(n <= limit)
	return n
}

func (in *partitionScanner) offset() int64 { return int64(in.upTo(math.MaxInt64)) }

func (in *partitionScanner) text() string { return string(in.Take(in.Uvarint())) }

func (in *partitionScanner) id() (id batch.ProducerID) {
	copy(id[:], in.Take(uint64(len(id))))
	return id
}

func (in *partitionScanner) part() (p Part) {
	p.Txn = Txn{Producer: int64(in.Uvarint()), Epoch: int16(in.upTo(math.MaxInt16)), Number: in.Uvarint(), Timeline: in.Uvarint()}
	if p.Open = in.upTo(1) == 1; p.Open {
		p.Txn.Name = Name{in.text(), in.text(), in.text()}
	}
	return p
}

func (in *partitionScanner) spans() Spans {
	var list []Span
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		id, length, first := in.id(), in.offset(), in.offset()
		span := Span{id, first, first + length}
		in.require(span.End > first && (len(list) == 0 || compareSpans(list[len(list)-1], span) < 0))
		list = append(list, span)
	}
	return NewSpans(list)
}
