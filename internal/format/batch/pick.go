package batch

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Picked is a subset of a batch's records, selected for one reader. It is encoded as an uncompressed batch in
// which each record carries its own offset (a sparse batch), and is never stored. The records keep their
// offsets, times and Original fields, but not their sequence numbers. The batch keeps its kind, epoch and
// append time, but not its Chain hash. Batch is nil if no record was selected.
type Picked struct {
	Batch []byte
	Count int

	header Header
	next   ident.Offset // the offset after the last record added
}

// Budget limits the records and bytes that Pick may copy.
type Budget struct{ Records, Bytes int }

// Pick copies selected records of batch b into one or more output batches. It considers the records with
// indexes in [skip, skip+take). For each one, the callback returns the index of its output batch, or -1 to omit
// the record. Pick stops after budget.Records records have been copied, or before a record that would exceed
// budget.Bytes. It returns the number of records consumed, including omitted ones.
//
// In a thinned batch, skip, take and the result count offsets. The offsets without a record are consumed up to the next record.
func Pick(b []byte, skip, take int, budget Budget, into []Picked, to func(*View) int) (passed int, err error) {
	r := readers.Get().(*Reader)
	defer func() {
		r.Clear()
		readers.Put(r)
	}()
	clear(into)
	if err := r.Reset(b); err != nil {
		return 0, err
	}
	r.Skip(skip)
	for thinned := r.header.Thinned; passed < take && (thinned || budget.Records > 0); {
		more := r.Next()
		if thinned {
			next := r.header.End()
			if more {
				next = r.view.Offset
			}
			passed = min(take, max(int(next-r.header.Base)-skip, 0))
			more = more && passed < take && budget.Records > 0
		}
		if !more {
			break
		}
		if i := to(&r.view); i >= 0 {
			size := into[i].sizeWith(len(r.rest))
			if size > budget.Bytes {
				break
			}
			budget.Bytes -= size
			budget.Records--
			into[i].add(&r.header, r.view.Offset, r.flags, r.rest)
		}
		passed++
	}
	if r.err != nil {
		clear(into)
		return 0, r.err
	}
	for i := range into {
		into[i].finish()
	}
	return passed, nil
}

// sizeWith returns an upper bound on the bytes that adding a record to the output batch takes. The argument is
// the record's encoded size without its length, flags, sequence number and offset.
func (p *Picked) sizeWith(rest int) int {
	size := 1 + 2*binary.MaxVarintLen32 + rest
	if p.Count == 0 {
		size += HeaderSize
	}
	return size
}

// add appends a record with the given offset. The rest argument is the record's encoding after its flags,
// sequence number and offset. The offset is encoded after the length and flags, as the gap since the previous
// record.
func (p *Picked) add(from *Header, at ident.Offset, flags byte, rest []byte) {
	if p.Count == 0 {
		p.header = *from
		p.header.Base = at
		if p.header.Kind == Data {
			p.header.UserBefore += uint64(at - from.Base)
		}
		p.Batch = make([]byte, HeaderSize, HeaderSize+1024)
		p.next = at
	}
	gap := uint64(at - p.next)
	size := 1 + uvarintLen(gap) + len(rest)
	out := slices.Grow(p.Batch, binary.MaxVarintLen32+size)
	out = binary.AppendUvarint(out, uint64(size))
	out = append(out, flags)
	out = binary.AppendUvarint(out, gap)
	p.Batch = append(out, rest...)
	p.next = at + 1
	p.Count++
}

// finish writes the header.
func (p *Picked) finish() {
	if p.Count == 0 {
		return
	}
	h := &p.header
	h.Count, h.RawSize = uint32(p.Count), uint32(len(p.Batch)-HeaderSize)
	h.Sparse, h.HasProducer, h.Compression, h.Chain = true, false, None, 0
	h.Thinned, h.Kept, h.BrokerTime = false, 0, false
	h.encode(p.Batch)
}
