package sim

import (
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// compact runs one compaction step on each range that this process leads.
func (n *node) compact() {
	for _, p := range slices.Clone(n.order) {
		if p.Ended() == nil && p.Serves() && p.Keys() != nil && !n.s.stopped {
			p.compact()
		}
	}
}

func (p *rangeDriver) compact() {
	c := p.compaction
	if c == nil || c.Interrupted() {
		c = p.lead().Compact(p.id)
		p.compaction = c
	}
	p.lead().SkipGrace() // trim immediately, so that readers encounter gaps
	next, err := c.Next()
	if err == nil {
		switch next.Do {
		case leader.Finished:
			p.compaction = nil
		case leader.Copy:
			err = p.copy(&next)
		case leader.Trim:
			p.trimCompacted(next.Range, next.To)
		}
	}
	if err != nil {
		p.compaction = nil
		if !errors.Is(err, leader.ErrInterrupted) && !errors.Is(err, errUnreadable) && !refusedByLog(err) {
			p.n.s.failIfRulesIntact(err)
		}
	}
}

// copy rewrites the live records from a few batches of a segment to the end of the log.
func (p *rangeDriver) copy(next *leader.Step) error {
	cr := p.n.catalogRange(next.Range)
	if cr == nil || cr.Open != nil && cr.Open.Base < next.To {
		return leader.ErrInterrupted // the seal has not reached the local catalog yet
	}
	g, _ := cr.Find(next.Base)
	list, ok := p.n.readable(&g, next.To)
	if !ok {
		return errUnreadable
	}
	var sources []keyindex.Source
	for _, b := range list {
		if b.End > next.From && len(sources) < 4 {
			sources = append(sources, keyindex.Source{})
			p.n.s.Must(sources[len(sources)-1].Reset(next.Range, b.Bytes))
		}
	}
	before := p.core.Tail().End
	_, some, err := p.compaction.Copy(sources, func(error) {})
	if some && err == nil {
		p.n.s.counts.Copied += int(p.core.Tail().End - before)
	}
	return err
}

// trimCompacted trims a range up to the given offset, or less if another range that descends from it still
// needs the data.
func (p *rangeDriver) trimCompacted(id ident.RangeID, to ident.Offset) {
	c, t := p.compaction, p.n.topic()
	p.safeTrimOffset(t, p.Sharers(t, id), id, to, func(to ident.Offset) {
		if p.compaction == c {
			c.Trimmed(false) // try again after compaction has emptied another segment
		}
		if cr, ok := t.Range(id); ok {
			p.n.trim(t, cr, leader.SegmentsBefore(cr, to))
		}
	})
}

// safeTrimOffset finds how far the log of a split or merged range can be trimmed. It asks the leaders of the
// other ranges that descend from it which prefix they no longer need. It passes the lowest of those offsets,
// capped at the given one, to the callback.
func (p *rangeDriver) safeTrimOffset(t *catalog.Topic, others []ident.RangeID, id ident.RangeID, to ident.Offset, then func(ident.Offset)) {
	if len(others) == 0 {
		then(to)
		return
	}
	p.n.askLeader(t, others[0], func(q *rangeDriver) uint64 { return uint64(q.FreeOf(id)) }, func(free uint64) {
		p.safeTrimOffset(t, others[1:], id, min(to, ident.Offset(free)), then)
	})
}

// askLeader runs a function on the leader of a range and passes its result to the callback. If no leader is
// serving, the callback is never called.
func (n *node) askLeader(t *catalog.Topic, id ident.RangeID, ask func(*rangeDriver) uint64, then func(uint64)) {
	cr, ok := t.Range(id)
	if !ok {
		return
	}
	store := leader.StoreFor(cr, n.alive)
	if store.IsZero() {
		return
	}
	o := n.s.nodeOf(store)
	n.Call(o.Machine, func(tell func(func())) {
		if o.catalogRange(id) == nil {
			return
		}
		p := o.driver(id)
		if p.Ended() != nil || !p.Serves() {
			p.lead().DispatchQueued()
			return
		}
		answer := ask(p)
		tell(func() { then(answer) })
	})
}

// trim proposes removing the first count sealed segments of a range. The last sealed segment is kept as long as
// it may hold the only copy of the producer state.
func (n *node) trim(t *catalog.Topic, cr *catalog.Range, count int) {
	if count == 0 {
		return
	}
	propose := func() {
		n.s.Logf("n%d: has %v lose what is before %d", n.Number, cr.ID, cr.Segments[count-1].End)
		n.control.Propose(catalog.Trim{Topic: t.ID, TopicVersion: t.Version, Range: cr.ID, Through: cr.Segments[count-1].ID}, func(plane.Outcome) {})
	}
	if count < len(cr.Segments) {
		propose()
		return
	}
	n.ifSnapshotted(t, n.driver(cr.ID).SnapshotHolders(t, cr), propose)
}

// ifSnapshotted runs the callback if the open segment of each given range contains a snapshot of the producers'
// deduplication state.
func (n *node) ifSnapshotted(t *catalog.Topic, keepers []*catalog.Range, then func()) {
	if len(keepers) == 0 {
		then()
		return
	}
	n.askLeader(t, keepers[0].ID, func(p *rangeDriver) uint64 {
		if p.HasSnapshot() {
			return 1
		}
		return 0
	}, func(has uint64) {
		if has == 1 {
			n.ifSnapshotted(t, keepers[1:], then)
		}
	})
}
