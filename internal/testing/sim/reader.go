package sim

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// reader is a client that follows the topic with a cursor, through random nodes. It checks that it receives
// each record exactly once and in order.
type reader struct {
	s      *sim
	number int
	token  string
	busy   bool
	// serial identifies the current fetch, so that late responses can be dropped.
	serial int
	// at is the next offset to read in each range.
	at map[ident.RangeID]ident.Offset
}

// savedCursor is a cursor token and the reader's offsets at the time it was issued.
type savedCursor struct {
	token string
	at    map[ident.RangeID]ident.Offset
}

// readSpan is a contiguous run of one range's offsets in a fetch response. If the gap field is set, these
// offsets were trimmed, and the lost field counts the user records that the reader missed.
type readSpan struct {
	rng      ident.RangeID
	from, to ident.Offset
	batches  []world.Batch
	gap      bool
	lost     uint64
}

// delivery is a fetch response.
type delivery struct {
	parts []readSpan
	token string
	end   bool
	// start is the initial position of a reader that sent no cursor.
	start []cursors.Entry
}

func (s *sim) newReader(from *savedCursor) *reader {
	r := &reader{s: s, number: len(s.readers), at: map[ident.RangeID]ident.Offset{}}
	if from != nil {
		r.token, r.at = from.token, maps.Clone(from.at)
	}
	s.readers = append(s.readers, r)
	return r
}

// fetch requests the next records from a random node.
func (r *reader) fetch() {
	s := r.s
	n := s.randomMember()
	if r.busy || n == nil || s.oracle.topic() == nil {
		return
	}
	r.busy = true
	r.serial++
	token, serial := r.token, r.serial
	over := func() bool {
		if r.serial != serial {
			return true
		}
		r.serial++
		r.busy = false
		return false
	}
	s.After(4*time.Second, func() { over() })
	s.SendRequest(n.Machine, func() {
		n.fetch(token, func(d delivery) {
			s.SendResponse(func() {
				if !over() {
					r.onDelivery(&d)
				}
			})
		})
	})
}

// onDelivery checks a response and advances the reader. Each span must start at the reader's offset, and a
// range may be read only after its parents are finished (I7, I8).
func (r *reader) onDelivery(d *delivery) {
	s := r.s
	s.counts.Reads++
	for _, e := range d.start {
		r.at[e.Place.Range] = e.Place.Offset
	}
	for _, p := range d.parts {
		s.Logf("reader %d: gets %v from %d to %d, gap=%v", r.number, p.rng, p.from, p.to, p.gap)
		if at := r.at[p.rng]; at != p.from {
			s.Fail("I8: a reader at %d of %v got records starting at %d", at, p.rng, p.from)
		}
		s.oracle.checkRead(r, &p)
		r.at[p.rng] = p.to
	}
	if d.token == r.token {
		return
	}
	r.token = d.token
	if s.Chance(6) {
		s.oracle.saveCursor(savedCursor{d.token, maps.Clone(r.at)})
	}
}

// fetch serves a read from a cursor, using this node's view of the topic.
func (n *node) fetch(token string, done func(delivery)) {
	t := n.topic()
	if t == nil {
		return // the topic is not in the local catalog yet
	}
	d, err := n.readOn(t, token)
	if err == nil {
		if len(d.parts) == 0 {
			n.wakeLeaders(t)
		}
		done(d)
		return
	}
	if !errors.Is(err, cursors.ErrAhead) {
		n.s.Fail("I8: n%d rejected a cursor that the cluster issued: %v", n.Number, err)
	}
	if n.s.rule == ruleNegative {
		n.s.Fail("I8: n%d reported a valid cursor as invalid: %v", n.Number, err)
	}
	n.control.Sync(n.s.name, func(ok bool) { // the local catalog may be stale; reject only after a linearizable read (S3)
		if !ok {
			return
		}
		if d, err = n.readOn(n.topic(), token); err != nil {
			n.s.Fail("I8: n%d rejected a cursor after a linearizable catalog read: %v", n.Number, err)
		}
		done(d)
	})
}

// wakeLeaders triggers leader discovery for every open range, because only a leader can establish the commit
// offset.
func (n *node) wakeLeaders(t *catalog.Topic) {
	for _, cr := range t.Ranges {
		if cr.Open == nil {
			continue
		}
		if to := leader.StoreFor(cr, n.alive); to == n.store {
			n.find(cr.ID)
		} else if !to.IsZero() {
			o := n.s.nodeOf(to)
			n.SendOnce(o.Machine, func() { o.find(cr.ID) })
		}
	}
}

// find starts leader discovery for a range, if it is in the local catalog.
func (n *node) find(id ident.RangeID) {
	if n.catalogRange(id) != nil {
		n.driver(id).lead().DispatchQueued()
	}
}

func (n *node) readOn(t *catalog.Topic, token string) (d delivery, err error) {
	if n.read == nil || n.read.Info != t {
		n.read = logreader.StateOf(t, nil)
	}
	g := &n.read.Graph
	c := g.Start(t.ID)
	if token == "" {
		d.start = slices.Clone(c.Entries)
	} else if c, err = cursors.Decode(token); err != nil {
		return d, err
	}
	budget := 4 + n.s.Rand.IntN(30)
	if n.s.stopped {
		budget *= 10
	}
	for {
		f, err := g.Normalize(c)
		if err != nil {
			return d, err
		}
		c = f.Cursor
		went, end := false, true
		first := n.s.Rand.IntN(len(c.Entries))
		for k := range c.Entries {
			e := &c.Entries[(first+k)%len(c.Entries)]
			if !g.Readable(e) && n.s.rule != ruleParents {
				continue // blocked until the range's other parent is finished
			}
			cr, ok := t.Range(e.Place.Range)
			if !ok {
				continue
			}
			moved, atEnd := n.readRange(cr, &e.Place, &d, &budget)
			went, end = went || moved, end && atEnd
		}
		if budget <= 0 || !went {
			d.token, d.end = c.Encode(), end && budget > 0
			return d, nil
		}
	}
}

// readRange appends the next spans of one range to d. It reports whether the position advanced and whether it
// reached the end of the available data.
func (n *node) readRange(cr *catalog.Range, at *cursors.Place, d *delivery, budget *int) (went, end bool) {
	if at.Offset < cr.Start {
		d.parts = append(d.parts, readSpan{
			rng: cr.ID, from: at.Offset, to: cr.Start, gap: n.s.rule != ruleGap, lost: cr.UserBefore - min(cr.UserBefore, at.Users()),
		})
		at.Epoch, at.Offset, at.Hidden = cr.EpochAt(cr.Start), cr.Start, uint64(cr.Start)-cr.UserBefore
		went = true
	}
	for *budget > 0 {
		g, ok := cr.Find(at.Offset)
		if !ok {
			return went, true
		}
		list, ok := n.readSegment(cr, &g, at.Offset)
		if !ok || len(list) == 0 {
			return went, ok
		}
		list = list[:min(len(list), *budget)]
		*budget -= len(list)
		p := readSpan{rng: cr.ID, from: at.Offset, batches: list}
		for _, b := range list {
			h, _ := batch.ParseHeader(b.Bytes)
			at.Epoch, at.Offset, at.Hidden = h.Epoch, h.End(), uint64(h.Base)-h.UserBefore
			if h.Kind != batch.Data {
				at.Hidden = uint64(h.End()) - h.UserBefore
			}
		}
		if last := &list[len(list)-1]; last.End > last.Base+1 && last.End > p.from+1 && n.s.Chance(4) {
			if h, _ := batch.ParseHeader(last.Bytes); h.Kind == batch.Data {
				at.Offset-- // stop in the middle of a batch
			}
		}
		p.to = at.Offset
		d.parts = append(d.parts, p)
		went = true
	}
	return went, false
}

// readSegment returns the committed batches of a segment, starting with the one that contains the given offset.
func (n *node) readSegment(cr *catalog.Range, g *catalog.OpenSegment, at ident.Offset) ([]world.Batch, bool) {
	end, ok := ident.Offset(0), false
	if cr.Open != nil && g.ID == cr.Open.ID {
		if end, ok = n.readableEnd(cr); !ok || end <= at {
			return nil, ok
		}
	} else {
		for i := range cr.Segments {
			if cr.Segments[i].ID == g.ID {
				end = cr.Segments[i].End
			}
		}
	}
	list, ok := n.readable(g, end)
	if !ok {
		return nil, false
	}
	for len(list) > 0 && list[0].End <= at {
		list = list[1:]
	}
	return list, true
}

// readableEnd returns the offset up to which this node may serve the open segment. On the leader this is the
// commit offset. On a follower it is limited to data that is both known to be committed and stored locally
// (R8).
func (n *node) readableEnd(cr *catalog.Range) (ident.Offset, bool) {
	p := n.driver(cr.ID)
	if open, t, ok := p.core.Committed(); ok && open.ID == cr.Open.ID {
		return t.End, true
	}
	return p.core.Readable(cr.Open.ID)
}

// readCurrent performs a linearizable read of a range's commit offset, using the lease or a quorum. The result
// must cover everything acknowledged before the read started (R9).
func (s *sim) readCurrent() {
	t := s.oracle.topic()
	n := s.involvedNode()
	if s.Now < s.oldUntil && s.Chance(2) {
		n = s.old
	}
	if t == nil || !n.Up || n.Paused || s.stopped {
		return
	}
	var p *rangeDriver
	for _, q := range n.order {
		if st := q.core.State(); (st == quorum.Serving || st == quorum.Frozen) && (p == nil || s.Chance(2)) {
			p = q
		}
	}
	if p == nil {
		return
	}
	n.Input(func() {
		floor := s.oracle.floor(p.id)
		if s.Chance(4) {
			id := s.Unique()
			if p.step().ReadQuorum(n.Clock(), id) == nil {
				p.read[id] = func(r quorum.Read) {
					if r.OK {
						s.oracle.checkLinearizableRead(p, r.Commit, floor)
					}
				}
			}
			return
		}
		at, ok := p.core.Commit()
		check := func() {
			if ok && p.step().Leased(n.Clock()) {
				s.oracle.checkLinearizableRead(p, at, floor)
			}
		}
		if s.Chance(2) {
			check()
			return
		}
		n.InputAfter(s.Between(0, 3*time.Millisecond), check)
	})
}
