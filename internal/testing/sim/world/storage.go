package world

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// storage is the data that a simulated disk holds for ranges: the segment replicas, and for each range the
// epoch below which the store has promised to reject leaders.
type storage struct {
	promises map[ident.RangeID]ident.Epoch
	segments map[ident.SegmentID]*Copy
	// open lists, per range, the segments not yet sealed on this disk.
	open map[ident.RangeID][]ident.SegmentID
}

// Copy is one store's replica of a segment.
type Copy struct {
	Batches []Batch
	Tail    quorum.Tail
	Damaged bool
	Range   ident.RangeID

	seg    quorum.Segment
	sealed bool
}

// Batch is an encoded batch with its offsets already parsed.
type Batch struct {
	Base, End ident.Offset
	Bytes     []byte
}

func newStorage() storage {
	return storage{
		promises: map[ident.RangeID]ident.Epoch{}, segments: map[ident.SegmentID]*Copy{},
		open: map[ident.RangeID][]ident.SegmentID{},
	}
}

// startOf returns the end offset, running checksum and append time of a segment that has no batches yet.
func startOf(g *quorum.Segment) quorum.Tail {
	return quorum.Tail{End: g.Base, Chain: g.Chain, LastTime: g.NotBefore}
}

// tailAfter returns a segment's end offset, counters and running checksum after one more batch is appended.
func tailAfter(t quorum.Tail, h *batch.Header, b []byte) quorum.Tail {
	return quorum.Tail{
		End: h.End(), Users: t.Users + h.UserRecords(), Bytes: t.Bytes + uint64(len(b)),
		Chain: batch.NextChain(b), LastTime: h.AppendTime,
	}
}

// Write queues a disk write that a range's replication state machine requested, and passes the result to the
// callback.
func (d *Disk) Write(rng ident.RangeID, w *quorum.Write, told func(quorum.WriteOutcome)) {
	order := d.order + 1
	d.Submit(func() quorum.WriteOutcome { return d.write(rng, w, order) }, told)
}

func (d *Disk) write(rng ident.RangeID, w *quorum.Write, order uint64) quorum.WriteOutcome {
	st := &d.store
	g := st.segments[w.Segment.ID]
	switch w.Kind {
	case quorum.WritePromise:
		st.promises[rng] = max(st.promises[rng], w.Promise)
	case quorum.WriteCreate:
		if d.Full {
			d.m.World.Counts.NoRoom++
			return quorum.DiskFull
		}
		if g != nil {
			d.m.World.Fail("n%d: %v is created twice", d.m.Number, w.Segment.ID)
		}
		st.segments[w.Segment.ID] = &Copy{seg: w.Segment, Range: rng, Tail: startOf(&w.Segment)}
		st.open[rng] = append(st.open[rng], w.Segment.ID)
		st.promises[rng] = max(st.promises[rng], w.Promise)
	case quorum.WriteAppend:
		return d.append(g, w, order)
	case quorum.WriteTruncate:
		return d.cut(g, w)
	case quorum.WriteSeal:
		if g == nil {
			return quorum.Durable
		}
		if g.Tail.End != w.Tail.End || g.Tail.Chain != w.Tail.Chain {
			d.m.World.Fail("I4: n%d: %v is sealed at %d, and its end is %d", d.m.Number, g.seg.ID, w.Tail.End, g.Tail.End)
		}
		g.sealed = true
		st.close(g)
	}
	return quorum.Durable
}

func (st *storage) close(g *Copy) {
	st.open[g.Range] = slices.DeleteFunc(st.open[g.Range], func(id ident.SegmentID) bool { return id == g.seg.ID })
}

func (d *Disk) append(g *Copy, w *quorum.Write, order uint64) quorum.WriteOutcome {
	id := w.Segment.ID
	if d.Full && order > d.refused[id] {
		d.refused[id] = d.order
	}
	if g == nil || order <= d.refused[id] {
		d.m.World.Counts.NoRoom++
		return quorum.DiskFull
	}
	h, err := batch.ParseHeader(w.Batch)
	d.m.World.Must(err)
	if d.refused[id] > 0 && h.Base > g.Tail.End {
		return quorum.DiskFull // submitted before the process learned of the first rejection
	}
	if g.sealed {
		d.m.World.Fail("I4: n%d: append to sealed %v", d.m.Number, id)
	}
	if h.Base != g.Tail.End || h.Chain != g.Tail.Chain {
		d.m.World.Fail("I3: n%d: %v ends at %d with %x and is given a batch at %d with %x", d.m.Number, id, g.Tail.End, g.Tail.Chain, h.Base, h.Chain)
	}
	g.Batches = append(g.Batches, Batch{h.Base, h.End(), w.Batch})
	g.Tail = tailAfter(g.Tail, &h, w.Batch)
	return quorum.Durable
}

func (d *Disk) cut(g *Copy, w *quorum.Write) quorum.WriteOutcome {
	if g == nil {
		return quorum.Durable
	}
	if g.sealed {
		d.m.World.Fail("I4: n%d: sealed %v was truncated", d.m.Number, g.seg.ID)
	}
	if g.shorten(w.Tail.End); g.Tail.Chain != w.Tail.Chain {
		return quorum.Damaged
	}
	return quorum.Durable
}

// shorten discards the batches that extend beyond end.
func (g *Copy) shorten(end ident.Offset) {
	n := 0
	g.Tail = startOf(&g.seg)
	for ; n < len(g.Batches) && g.Batches[n].End <= end; n++ {
		h, _ := batch.ParseHeader(g.Batches[n].Bytes)
		g.Tail = tailAfter(g.Tail, &h, g.Batches[n].Bytes)
	}
	g.Batches = slices.Clip(g.Batches[:n])
}

// From returns the batches that contain the given offset or later ones.
func (g *Copy) From(at ident.Offset) []Batch {
	i, _ := slices.BinarySearchFunc(g.Batches, at, func(b Batch, at ident.Offset) int {
		if b.End <= at {
			return -1
		}
		return 1
	})
	return g.Batches[i:]
}

// Copy returns the local replica of a segment, or nil.
func (d *Disk) Copy(id ident.SegmentID) *Copy { return d.store.segments[id] }

// Open returns the segments of a range that are not yet sealed on this disk.
func (d *Disk) Open(rng ident.RangeID) []ident.SegmentID { return d.store.open[rng] }

// Has reports whether the replica of a segment is durable up to the given offset. A damaged replica also
// counts, since it may have lost data after acknowledging it.
func (d *Disk) Has(id ident.SegmentID, end ident.Offset) bool {
	g := d.store.segments[id]
	soft, cached := d.unsyncedFrom[id]
	return g != nil && (g.Tail.End >= end && (!cached || soft >= end) || g.Damaged)
}

// Forget deletes the local replica of a segment.
func (d *Disk) Forget(id ident.SegmentID) {
	if g := d.store.segments[id]; g != nil {
		d.store.close(g)
		delete(d.store.segments, id)
	}
}

// Of returns the state of a range that a store recovers at startup. A segment's writer and replica set are not
// stored on disk, so they are left empty.
func (d *Disk) Of(rng ident.RangeID) quorum.Disk {
	st := &d.store
	out := quorum.Disk{Promise: st.promises[rng]}
	for _, id := range slices.Sorted(maps.Keys(st.segments)) {
		switch g := st.segments[id]; {
		case g.Range != rng:
		case g.sealed:
			out.Closed = append(out.Closed, id)
		default:
			seg := g.seg
			seg.Writer, seg.Replicas = catalog.Owner{}, nil
			out.Replicas = append(out.Replicas, quorum.StoredReplica{Segment: seg, Tail: g.Tail, Damaged: g.Damaged})
		}
	}
	return out
}

// Damage truncates one unsealed, non-empty replica that the predicate accepts, and marks it as damaged. It
// reports whether there was such a replica.
func (d *Disk) Damage(open func(ident.SegmentID) bool) bool {
	for _, id := range slices.Sorted(maps.Keys(d.store.segments)) {
		g := d.store.segments[id]
		if g.sealed || len(g.Batches) == 0 || !open(id) {
			continue
		}
		g.shorten(g.Batches[d.m.World.Rand.IntN(len(g.Batches))].Base)
		g.Damaged = true
		return true
	}
	return false
}
