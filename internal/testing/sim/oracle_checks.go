package sim

import (
	"maps"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// checkOffer verifies that no other batch was ever written or sent at the same offset of the segment (I2).
func (o *oracle) checkOffer(n *node, id ident.SegmentID, b []byte) {
	h, err := batch.ParseHeader(b)
	o.s.Must(err)
	p, f := batchLocation{id, h.Base}, offer{h.End(), batch.NextChain(b)}
	// Skip segments with a single replica: there a rejected write leaves no trace, so its offset may be reused.
	if was, ok := o.offers[p]; ok && was != f && len(o.segments[id].open.Replicas) > 1 {
		o.s.Fail("I2: n%d offers offset %d of %v twice: up to %d, and up to %d", n.Number, h.Base, id, was.end, f.end)
	}
	o.offers[p] = f
}

// checkRange verifies the offsets that a process exposes for a range. It runs after every step.
func (o *oracle) checkRange(p *rangeDriver) {
	if open, t, ok := p.core.Committed(); ok && t.End > open.Base {
		o.checkCommitted(p, open.ID, t.End, "committed")
		v := o.of(p.id)
		if was, ok := v.names[t.End]; ok && was != t.Chain {
			o.s.Fail("I16: n%d: offset %d of %v identifies two different batches", p.n.Number, t.End, p.id)
		}
		v.names[t.End] = t.Chain
		who := p.n.owner()
		if was, ok := v.writers[open.Epoch]; ok && was != who {
			o.s.Fail("I2: epoch %d of %v has two primaries", open.Epoch, p.id)
		}
		v.writers[open.Epoch] = who
	}
	for _, id := range p.n.Disk.Open(p.id) {
		if end, ok := p.core.Readable(id); ok {
			o.checkCommitted(p, id, end, "read by a follower")
		}
	}
}

func (o *oracle) checkCommitted(p *rangeDriver, id ident.SegmentID, end ident.Offset, how string) {
	k := o.segments[id]
	if k == nil {
		o.s.Fail("I4: n%d: %v is %s, and the catalog has not opened it", p.n.Number, id, how)
	}
	if end <= k.end {
		return
	}
	if k.sealed {
		o.s.Fail("I4: n%d: %v of %v is %s up to %d, and was sealed at %d", p.n.Number, id, p.id, how, end, k.end)
	}
	o.checkMajority(k, end, how)
	k.end = end
	v := o.of(p.id)
	v.end = max(v.end, end)
}

// checkAck verifies that an acknowledged batch is committed. A leader can learn of a commit and lose leadership
// in the same step, in which case checkRange never saw that commit and it is checked here.
func (o *oracle) checkAck(p *rangeDriver, b []byte) {
	h, err := batch.ParseHeader(b)
	o.s.Must(err)
	v, end := o.of(p.id), h.End()
	for id, k := range o.segments {
		if end > v.end && k.rng == p.id && !k.sealed && k.open.Epoch == h.Epoch {
			o.checkCommitted(p, id, end, "acknowledged")
		}
	}
	if end > v.end {
		o.s.Fail("I13: n%d: an append to %v up to %d is acknowledged, and %d is committed", p.n.Number, p.id, end, v.end)
	}
	v.acked = max(v.acked, end)
}

func (o *oracle) countReply(c code) {
	n := &o.s.counts
	switch c {
	case appended:
		n.Appended++
	case repeated:
		n.Repeated++
	case partial:
		n.Partial++
	case moved, order:
		n.Moved++
	case unknown:
		n.Unknown++
	case refused:
		n.Refused++
	}
}

// floor returns the lowest end offset that a linearizable read of a range may report if it starts now. For a
// range that has been split or merged it returns the maximum offset, because no such read may succeed.
func (o *oracle) floor(id ident.RangeID) ident.Offset {
	if v := o.of(id); !v.ended {
		return v.acked
	}
	return ^ident.Offset(0)
}

func (o *oracle) checkLinearizableRead(p *rangeDriver, at, floor ident.Offset) {
	o.s.counts.Current++
	if at < floor {
		o.s.Fail("R9: n%d: a linearizable read sees %v up to %d, but %d was acknowledged before it began", p.n.Number, p.id, at, floor)
	}
	v := o.of(p.id)
	v.acked = max(v.acked, at)
}

// saveCursor keeps a random sample of the readers' cursors, to be resumed at the end of the run.
func (o *oracle) saveCursor(c savedCursor) {
	const most = 12
	if len(o.savedCursors) < most {
		o.savedCursors = append(o.savedCursors, c)
	} else if i := o.s.Rand.IntN(4 * most); i < most {
		o.savedCursors[i] = savedCursor{c.token, maps.Clone(c.at)}
	}
}

// checkRead verifies that a span of records that a reader received is committed, is the same for all readers
// and comes after its parent ranges. For a gap it checks the number of lost records.
func (o *oracle) checkRead(r *reader, p *readSpan) {
	t := o.topic()
	cr, ok := t.Range(p.rng)
	if !ok {
		o.s.Fail("I8: a reader got records of %v, which does not exist", p.rng)
	}
	for _, id := range cr.Parents {
		if parent, ok := t.Range(id); ok && r.at[id] < parent.End() && parent.End() > parent.Start {
			o.s.Fail("I7: a reader got records of %v while at offset %d of its parent %v, which ends at %d", p.rng, r.at[id], id, parent.End())
		}
	}
	v := o.of(p.rng)
	if p.to > v.end {
		o.s.Fail("I5: a reader got %v up to %d, but only %d is committed", p.rng, p.to, v.end)
	}
	if p.gap {
		if lost := o.users(p.rng, p.from, p.to); lost != p.lost {
			o.s.Fail("I8: a gap of %v from %d to %d has %d records, but %d were reported", p.rng, p.from, p.to, lost, p.lost)
		}
		return
	}
	if len(p.batches) == 0 {
		o.s.Fail("I8: a reader skipped from offset %d of %v to %d without a reported gap", p.from, p.rng, p.to)
	}
	at := p.batches[0].Base
	for _, b := range p.batches {
		if b.Base != at {
			o.s.Fail("I5: a reader got a batch of %v at %d, want %d", p.rng, b.Base, at)
		}
		at = b.End
		chain := batch.NextChain(b.Bytes)
		if was, ok := v.names[b.End]; ok && was != chain {
			o.s.Fail("I16: a reader got a different batch at %d of %v", b.End, p.rng)
		}
		v.names[b.End] = chain
	}
	o.s.counts.Records += int(p.to - p.from)
}

// users returns the number of user records between two offsets of a range.
func (o *oracle) users(id ident.RangeID, from, to ident.Offset) (n uint64) {
	for _, k := range o.segments {
		if k.rng != id {
			continue
		}
		for _, b := range k.batches {
			if h, _ := batch.ParseHeader(b.Bytes); h.Kind == batch.Data && b.End > from && b.Base < to {
				n += uint64(min(b.End, to) - max(b.Base, from))
			}
		}
	}
	return n
}
