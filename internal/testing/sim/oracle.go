package sim

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
	"github.com/quirelog/quire/internal/testing/sim/plane"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// oracle has a global view of the cluster and stops the run when an invariant is violated.
type oracle struct {
	s *sim
	// truth is the reference catalog that all members must converge to. logs holds the applied entries of each
	// vnode.
	truth   *plane.Catalog
	logs    [catalog.MaxVnodes][]logEntry
	leaders map[term]ident.StoreID
	// offers records the end offset and running checksum of every batch that was ever written or sent to a
	// replica, keyed by where the batch starts. The oracle uses it to detect two different batches at the same
	// offset (I2).
	offers map[batchLocation]offer
	// segments holds every segment that the topic has had.
	segments map[ident.SegmentID]*segmentState
	// ranges holds the observed state of each range.
	ranges       map[ident.RangeID]*rangeState
	records      []*trackedRecord
	savedCursors []savedCursor
	ops          []*keyhistory.Op // key operations that got a response
	goal         int              // index of the first record created after the fault phase

	rollBytes uint64
}

type batchLocation struct {
	segment ident.SegmentID
	at      ident.Offset
}

type offer struct {
	end   ident.Offset
	chain uint64
}

// segmentState is the oracle's view of a segment.
type segmentState struct {
	open   catalog.OpenSegment
	rng    ident.RangeID
	sealed bool
	end    ident.Offset // highest offset committed or read; the final end once sealed
	// batches holds the segment's final contents. It is set when the segment is sealed.
	batches []world.Batch
}

// rangeState is the oracle's view of a range.
type rangeState struct {
	names   map[ident.Offset]uint64 // chain checksum at each committed end offset (I16)
	writers map[ident.Epoch]catalog.Owner
	// end is the highest committed offset. acked is the highest offset that was acknowledged or returned by a
	// linearizable read.
	end, acked ident.Offset
	ended      bool
}

func newOracle(s *sim) *oracle {
	return &oracle{
		s: s, truth: plane.NewCatalog(), leaders: map[term]ident.StoreID{}, offers: map[batchLocation]offer{},
		segments: map[ident.SegmentID]*segmentState{}, ranges: map[ident.RangeID]*rangeState{},
	}
}

func (o *oracle) topic() *catalog.Topic {
	t, _ := o.truth.Topic(o.s.topic)
	return t
}

func (o *oracle) of(id ident.RangeID) *rangeState {
	r := o.ranges[id]
	if r == nil {
		r = &rangeState{names: map[ident.Offset]uint64{}, writers: map[ident.Epoch]catalog.Owner{}}
		o.ranges[id] = r
	}
	return r
}

// changed checks and records the effect of a catalog command on the topic.
func (o *oracle) changed(before, now *catalog.Topic) {
	if before == nil || len(before.Ranges) != len(now.Ranges) {
		if err := o.truth.Of(now.Name).Check(); err != nil { // the key ranges must cover the keyspace without overlap (I6)
			o.s.Fail("I6: %v", err)
		}
	}
	for _, r := range now.Ranges {
		var was *catalog.Range
		if before != nil {
			if was, _ = before.Range(r.ID); was == r {
				continue
			}
		}
		if was != nil && was.Open != nil && (r.Open == nil || r.Open.ID != was.Open.ID) {
			o.checkSeal(was, r)
		}
		if r.Open != nil && o.segments[r.Open.ID] == nil {
			o.segments[r.Open.ID] = &segmentState{open: *r.Open, rng: r.ID, end: r.Open.Base}
			o.checkZoneSpread(r.Open)
		}
		o.of(r.ID).ended = r.Open == nil
		if was != nil && r.Start > was.Start {
			o.s.counts.Trims++
		}
	}
	for id, k := range o.segments {
		if k.sealed && k.batches == nil && k.end > k.open.Base {
			o.s.Fail("I1: %v was sealed but no store has it", id)
		}
	}
	o.count(before, now)
}

func (o *oracle) count(before, now *catalog.Topic) {
	c := &o.s.counts
	switch {
	case before == nil:
	case now.ActiveRanges() > before.ActiveRanges():
		c.Splits++
	case now.ActiveRanges() < before.ActiveRanges():
		c.Merges++
	default:
		for i, r := range now.Ranges {
			switch was := before.Ranges[i]; {
			case r.Epoch != was.Epoch:
				c.Grants++
			case r.Open != nil && r.Open.ID != was.Open.ID:
				c.Rolls++
			}
		}
	}
}

// checkSeal verifies that a newly sealed segment includes every offset observed so far, is durable on a
// majority and matches the seal's checksum.
func (o *oracle) checkSeal(was, r *catalog.Range) {
	k := o.segments[was.Open.ID]
	seal := catalog.EmptySeal(*was.Open)
	if n := len(r.Segments); n > 0 && r.Segments[n-1].ID == was.Open.ID {
		seal = r.Segments[n-1].Seal
	}
	o.s.Logf("catalog: %v of %v is sealed at %d; epoch %d, owner n%d", was.Open.ID, r.ID, seal.End, r.Epoch, r.Owner.Store[0]-1)
	if seal.End < k.end {
		o.s.Fail("I4: %v of %v is sealed at %d, and was seen up to %d", was.Open.ID, r.ID, seal.End, k.end)
	}
	if seal.End > was.Open.Base {
		o.checkMajority(k, seal.End, "sealed")
		if f := o.copyOf(k, seal.End); f != nil {
			k.batches = f
			if last := f[len(f)-1]; batch.NextChain(last.Bytes) != seal.Digest || last.End != seal.End {
				o.s.Fail("I3: %v is sealed at %d with %x, and has %x at %d", was.Open.ID, seal.End, seal.Digest, batch.NextChain(last.Bytes), last.End)
			}
		}
	}
	k.sealed, k.end = true, seal.End
	v := o.of(r.ID)
	v.end = max(v.end, seal.End)
}

// copyOf returns a segment's batches up to end from any intact replica, or nil if there is none.
func (o *oracle) copyOf(k *segmentState, end ident.Offset) []world.Batch {
	for _, id := range k.open.Replicas {
		if id.IsZero() || o.s.nodeOf(id).Lost {
			continue
		}
		g := o.s.nodeOf(id).Disk.Copy(k.open.ID)
		if g == nil || g.Damaged || g.Tail.End < end {
			continue
		}
		n := 0
		for n < len(g.Batches) && g.Batches[n].End <= end {
			n++
		}
		return slices.Clip(g.Batches[:n])
	}
	return nil
}

// checkMajority verifies that a segment is durable up to end on a majority of its replica slots (I1). Replicas
// that were later lost or damaged still count.
func (o *oracle) checkMajority(k *segmentState, end ident.Offset, how string) {
	got := 0
	for _, id := range k.open.Replicas {
		if id.IsZero() {
			continue
		}
		if o.s.nodeOf(id).Disk.Has(k.open.ID, end) { // synced, not merely written (I19)
			got++
		}
	}
	if got < len(k.open.Replicas)/2+1 {
		o.s.Fail("I1: %v of %v is %s up to %d, which is on %d of %d stores", k.open.ID, k.rng, how, end, got, len(k.open.Replicas))
	}
}

func (o *oracle) isOpen(id ident.SegmentID) bool {
	k := o.segments[id]
	return k != nil && !k.sealed
}

// has reports whether the segment is still part of the topic.
func (o *oracle) has(id ident.SegmentID) bool { return o.segment(id) != nil }

// segment returns the topic's segment with the given ID, or nil. An open segment is returned with a zero seal.
func (o *oracle) segment(id ident.SegmentID) *catalog.SealedSegment {
	k := o.segments[id]
	if k == nil {
		return nil
	}
	r, _ := o.topic().Range(k.rng)
	switch {
	case r == nil:
	case r.Open != nil && r.Open.ID == id:
		return &catalog.SealedSegment{OpenSegment: *r.Open}
	default:
		if i := slices.IndexFunc(r.Segments, func(g catalog.SealedSegment) bool { return g.ID == id }); i >= 0 {
			return &r.Segments[i]
		}
	}
	return nil
}
