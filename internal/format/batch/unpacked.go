package batch

import (
	"bytes"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
)

// Unpacked is a decompressed and indexed copy of a batch, from which records can be picked repeatedly without
// parsing it again. It is immutable and safe for concurrent use.
type Unpacked struct {
	Header  Header
	payload []byte
	records []unpackedRecord
}

// unpackedRecord is the index entry for one record of an Unpacked.
type unpackedRecord struct {
	// at is the record's position in the keyspace, as computed by the callback passed to Unpack.
	at ident.Position
	// payload[from:to] is the record's encoding after its flags, sequence number and offset.
	from, to uint32
	// index is the record's offset minus the batch's Base.
	index uint32
	flags byte
}

// Unpack decodes the stored batch b, calling position to get the keyspace position of each record.
func Unpack(b []byte, position func(*View) ident.Position) (*Unpacked, error) {
	var r Reader
	if err := r.Reset(b); err != nil {
		return nil, err
	}
	r.expand(false) // a failure ends the loop below
	u := &Unpacked{Header: r.header, payload: r.data, records: make([]unpackedRecord, 0, r.header.Records())}
	if r.header.Compression == None {
		u.payload = bytes.Clone(r.data)
		r.data = u.payload
	}
	for r.Next() {
		to := len(u.payload) - len(r.data)
		u.records = append(u.records, unpackedRecord{position(&r.view), uint32(to - len(r.rest)), uint32(to), uint32(r.view.Offset - r.header.Base), r.flags})
	}
	return u, r.err
}

// Size returns the approximate memory usage of u.
func (u *Unpacked) Size() int { return len(u.payload) + 24*len(u.records) + HeaderSize }

// Pick is like the function [Pick], but selects records by their keyspace positions.
func (u *Unpacked) Pick(skip, take int, budget Budget, into []Picked, to func(ident.Position) int) (passed int) {
	clear(into)
	first := min(skip, len(u.records))
	if u.Header.Thinned {
		first = sort.Search(first, func(i int) bool { return int(u.records[i].index) >= skip })
	}
	next := int(u.Header.Count)
	for _, rec := range u.records[first:] {
		if budget.Records <= 0 || int(rec.index)-skip >= take {
			next = int(rec.index)
			break
		}
		if i := to(rec.at); i >= 0 {
			rest := u.payload[rec.from:rec.to]
			size := into[i].sizeWith(len(rest))
			if size > budget.Bytes {
				next = int(rec.index)
				break
			}
			budget.Bytes -= size
			budget.Records--
			into[i].add(&u.Header, u.Header.Base+ident.Offset(rec.index), rec.flags, rest)
		}
	}
	for i := range into {
		into[i].finish()
	}
	return min(take, max(next-skip, 0))
}
