package sim

import (
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/sim/keyhistory"
	"github.com/quirelog/quire/internal/sim/plane"
	"github.com/quirelog/quire/internal/sim/world"
)

// oracle sees everything at once, and stops the run when a promise is broken.
type oracle struct {
	s *sim
	// truth is the catalog as all members have to have it; logs are the commands of its vnodes.
	truth   *plane.Catalog
	logs    [catalog.MaxVnodes][]logged
	leaders map[term]ident.StoreID
	// offers is the chain behind each batch that was ever offered, and where that ends,
	// by where it begins (I2).
	offers map[place]offer
	// segments are those of the topic, by their ids.
	segments map[ident.SegmentID]*known
	// ranges are what was seen of each.
	ranges map[ident.RangeID]*seen
	facts  []*fact
	issues []issued
	ops    []*keyhistory.Op // with an answer
	goal   int              // a record after this one is fresh

	rollBytes uint64
}

type place struct {
	segment ident.SegmentID
	at      ident.Offset
}

type offer struct {
	end   ident.Offset
	chain uint64
}

// known is what there is to know of a segment.
type known struct {
	open   catalog.OpenSegment
	rng    ident.RangeID
	sealed bool
	end    ident.Offset // committed or read up to, and sealed at
	// batches are there once it is sealed.
	batches []world.Batch
}

// seen is what was seen of a range.
type seen struct {
	names   map[ident.Offset]uint64 // the chain behind each committed end (I16)
	writers map[ident.Epoch]catalog.Owner
	// end is how far it was committed, acked what was acknowledged or currently read.
	end, acked ident.Offset
	ended      bool
}

func newOracle(s *sim) *oracle {
	return &oracle{
		s: s, truth: plane.NewCatalog(), leaders: map[term]ident.StoreID{}, offers: map[place]offer{},
		segments: map[ident.SegmentID]*known{}, ranges: map[ident.RangeID]*seen{},
	}
}

func (o *oracle) topic() *catalog.Topic {
	t, _ := o.truth.Topic(o.s.topic)
	return t
}

func (o *oracle) of(id ident.RangeID) *seen {
	r := o.ranges[id]
	if r == nil {
		r = &seen{names: map[ident.Offset]uint64{}, writers: map[ident.Epoch]catalog.Owner{}}
		o.ranges[id] = r
	}
	return r
}

// changed looks at what a command did to the topic.
func (o *oracle) changed(before, now *catalog.Topic) {
	if before == nil || len(before.Ranges) != len(now.Ranges) {
		if err := o.truth.Of(now.Name).Check(); err != nil { // the key ranges tile the keyspace (I6)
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
			o.sealed(was, r)
		}
		if r.Open != nil && o.segments[r.Open.ID] == nil {
			o.segments[r.Open.ID] = &known{open: *r.Open, rng: r.ID, end: r.Open.Base}
			o.spread(r.Open)
		}
		o.of(r.ID).ended = r.Open == nil
		if was != nil && r.Start > was.Start {
			o.s.counts.Trims++
		}
	}
	for id, k := range o.segments {
		if k.sealed && k.batches == nil && k.end > k.open.Base {
			o.s.Fail("I1: %v was sealed and nobody has it", id)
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

// sealed: a segment ends once, at or past all that was seen, on a majority.
func (o *oracle) sealed(was, r *catalog.Range) {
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
		o.onMajority(k, seal.End, "sealed")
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

// copyOf finds the batches of a segment up to an offset on any disk.
func (o *oracle) copyOf(k *known, end ident.Offset) []world.Batch {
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

// onMajority: what counts as committed is on a majority of the slots (I1). A store that
// was lost since counts, and one whose copy was damaged.
func (o *oracle) onMajority(k *known, end ident.Offset, how string) {
	got := 0
	for _, id := range k.open.Replicas {
		if id.IsZero() {
			continue
		}
		if o.s.nodeOf(id).Disk.Has(k.open.ID, end) { // on stable storage (I19)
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

// has says whether a segment is the topic's.
func (o *oracle) has(id ident.SegmentID) bool { return o.segment(id) != nil }

// segment is one that the topic has, nil if it has none of the id. Of an open one there is no seal.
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
