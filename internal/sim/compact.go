package sim

import (
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/sim/plane"
)

// compact has each range that this process leads do a little more to let the oldest segments go.
func (n *node) compact() {
	for _, p := range slices.Clone(n.order) {
		if p.Ended() == nil && p.Serves() && p.Keys() != nil && !n.s.stopped {
			p.compact()
		}
	}
}

func (p *part) compact() {
	c := p.compaction
	if c == nil || c.Interrupted() {
		c = p.lead().Compact(p.id)
		p.compaction = c
	}
	p.lead().SkipGrace() // readers are to meet gaps
	next, err := c.Next()
	if err == nil {
		switch next.Do {
		case leader.Finished:
			p.compaction = nil
		case leader.Copy:
			err = p.copy(&next)
		case leader.Trim:
			p.letGo(next.Range, next.To)
		}
	}
	if err != nil {
		p.compaction = nil
		if !errors.Is(err, leader.ErrInterrupted) && !errors.Is(err, errUnreadable) && !refusedByLog(err) {
			p.n.s.keep(err)
		}
	}
}

// copy has copies made of some batches of a segment.
func (p *part) copy(next *leader.Step) error {
	cr := p.n.present(next.Range)
	if cr == nil || cr.Open != nil && cr.Open.Base < next.To {
		return leader.ErrInterrupted // this process has not heard yet that it is sealed
	}
	g, _ := cr.Find(next.Base)
	list, ok := p.n.readable(&g, next.To)
	if !ok {
		return errUnreadable
	}
	var sources []keytable.Source
	for _, b := range list {
		if b.End > next.From && len(sources) < 4 {
			sources = append(sources, keytable.Source{})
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

// letGo has segments leave the log of a range before an offset, as far as all ranges that continue
// it agree.
func (p *part) letGo(id ident.RangeID, to ident.Offset) {
	c, t := p.compaction, p.n.topic()
	p.agree(t, p.Sharers(t, id), id, to, func(to ident.Offset) {
		if p.compaction == c {
			c.Trimmed(false) // it is looked at again when another segment is empty
		}
		if cr, ok := t.Range(id); ok {
			p.n.trim(t, cr, leader.Before(cr, to))
		}
	})
}

// agree asks the leader of one range after the other how far it needs nothing of a range.
func (p *part) agree(t *catalog.Topic, others []ident.RangeID, id ident.RangeID, to ident.Offset, then func(ident.Offset)) {
	if len(others) == 0 {
		then(to)
		return
	}
	p.n.askLeader(t, others[0], func(q *part) uint64 { return uint64(q.FreeOf(id)) }, func(free uint64) {
		p.agree(t, others[1:], id, min(to, ident.Offset(free)), then)
	})
}

// askLeader has the leader of a range answer, if there is one that has its keys or needs none.
func (n *node) askLeader(t *catalog.Topic, id ident.RangeID, ask func(*part) uint64, then func(uint64)) {
	cr, ok := t.Range(id)
	if !ok {
		return
	}
	store := leader.Of(cr, n.alive)
	if store.IsZero() {
		return
	}
	o := n.s.nodeOf(store)
	n.Call(o.Machine, func(tell func(func())) {
		if o.present(id) == nil {
			return
		}
		p := o.part(id)
		if p.Ended() != nil || !p.Serves() {
			p.lead().Find()
			return
		}
		answer := ask(p)
		tell(func() { then(answer) })
	})
}

// trim has the first so many sealed segments of a range leave the log. The last one stays while
// what the range knows of producers may stand nowhere else.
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
	n.remembered(t, n.part(cr.ID).Keepers(t, cr), propose)
}

// remembered calls then if the open segments of all these ranges have a snapshot of producers.
func (n *node) remembered(t *catalog.Topic, keepers []*catalog.Range, then func()) {
	if len(keepers) == 0 {
		then()
		return
	}
	n.askLeader(t, keepers[0].ID, func(p *part) uint64 {
		if p.HasSnapshot() {
			return 1
		}
		return 0
	}, func(has uint64) {
		if has == 1 {
			n.remembered(t, keepers[1:], then)
		}
	})
}
