package quorum

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Segment is the immutable metadata that a segment gets when it is opened.
type Segment struct {
	catalog.OpenSegment
	// Writer is the only process that may append new batches to the segment (I2).
	Writer catalog.Owner
	// NotBefore is a lower bound for the append times of the segment's batches, so that they never decrease
	// from one segment to the next.
	NotBefore ident.Timestamp
}

// Quorum returns how many replicas form a majority of the segment's replica set, counting positions that have
// no store assigned. It applies to both appends and recovery, and never changes.
func (s *Segment) Quorum() int { return len(s.Replicas)/2 + 1 }

// start returns the end position of the segment while it is still empty.
func (s *Segment) start() Tail {
	return Tail{End: s.Base, Chain: s.Chain, LastTime: s.NotBefore}
}

// Tail describes where a replica of a segment, or a prefix of one, ends: its end offset, size and checksum.
type Tail struct {
	// End is the offset after the last record.
	End ident.Offset
	// Users is the number of user records in the prefix, and Bytes is the size of its batches.
	Users, Bytes uint64
	// Chain is the running checksum of the log up to and including the last batch.
	Chain uint64
	// LastTime is the append time of the last batch. In an empty segment it is the earliest append time allowed
	// (Segment.NotBefore).
	LastTime ident.Timestamp
}

// after returns the new end of a log that ends at t, once batch b is appended to it.
func (t *Tail) after(h *batch.Header, b []byte) Tail {
	return Tail{
		End: h.End(), Users: t.Users + h.UserRecords(), Bytes: t.Bytes + uint64(len(b)),
		Chain: batch.NextChain(b), LastTime: h.AppendTime,
	}
}

// seal returns the catalog metadata that marks the segment as closed, with t as its final end.
func (s *Segment) seal(t Tail) catalog.Seal {
	if t.End == s.Base {
		return catalog.EmptySeal(s.OpenSegment)
	}
	return catalog.Seal{End: t.End, Digest: t.Chain, Users: t.Users, Bytes: t.Bytes, LastTime: t.LastTime}
}

// sealedTail returns the final end position of the segment, given the metadata with which the catalog sealed
// it.
func (s *Segment) sealedTail(e catalog.Seal) Tail {
	if e.End == s.Base {
		return s.start()
	}
	return Tail{End: e.End, Users: e.Users, Bytes: e.Bytes, Chain: e.Digest, LastTime: e.LastTime}
}

// View is a range's catalog entry, as returned by a linearizable read.
type View struct {
	Range *catalog.Range
}

// open returns the open segment.
func (v *View) open() Segment {
	r := v.Range
	return Segment{OpenSegment: *r.Open, Writer: r.Owner, NotBefore: r.LastTime}
}

// sealed returns the final end offset and checksum of a sealed segment. It returns false for an empty segment,
// which the catalog deletes instead of keeping.
func (v *View) sealed(id ident.SegmentID) (catalog.Seal, bool) {
	i, ok := v.Range.FindSegment(id)
	if !ok {
		return catalog.Seal{}, false
	}
	return v.Range.Segments[i].Seal, true
}

// appendOutcome returns the outcome of an append that was assigned the offsets [base, end) in a segment that is
// no longer open.
func (v *View) appendOutcome(id ident.SegmentID, base, end ident.Offset) AppendOutcome {
	seal, ok := v.sealed(id)
	switch {
	case ok && end <= seal.End:
		return Committed
	case !ok && (base < v.Range.Start || v.Range.Replaced(base)):
		return Lost // the segment may have been trimmed or replaced since
	}
	return Dropped // the segment was sealed without the append, or was empty and deleted
}

// sealOf returns the final end offset and checksum of a segment that the catalog has just sealed. A segment
// that is missing from the catalog was deleted because it was empty.
func (v *View) sealOf(s *Segment) catalog.Seal {
	if seal, ok := v.sealed(s.ID); ok {
		return seal
	}
	return catalog.EmptySeal(s.OpenSegment)
}
