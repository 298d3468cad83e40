package quorum

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// client issues reads, and appends batches numbered in submission order.
type client struct {
	sim     *sim
	id      uint64
	builder *batch.Builder
	// During a rivalry, appends go to rival before the time until, and to the previous leader, old, for a short
	// while after it.
	rival, old *node
	zombie     bool // also append to old as soon as rival has a quorum
	until      Instant
}

// request is one batch in flight. The client never resends it, so it must be in the log at most once.
type request struct {
	id    uint64
	batch []byte
}

func (c *client) append() {
	s := c.sim
	n := s.primary()
	if n == nil || s.chance(5) {
		n = s.nodes[s.rng.IntN(len(s.nodes))] // it may be a stale leader
	}
	switch {
	case c.rival == nil:
	case s.now < c.until:
		if n = c.rival; n.up && (n.current() == nil || n.current().state < Frozen) {
			return
		}
		if c.zombie && s.chance(2) {
			n = c.old
		}
	case s.now < c.until.Add(100*time.Millisecond):
		n = c.old
	}
	if !n.up {
		return
	}
	// Assign the ID on arrival, because a paused process delays the request.
	n.input("append", func() {
		c.id++
		n.appendNow(&request{id: c.id, batch: c.build(c.id)}, true)
	})
}

func (c *client) build(id uint64) []byte {
	if c.builder == nil {
		c.builder = batch.NewBuilder(batch.Options{})
	}
	value := make([]byte, 8+c.sim.rng.IntN(120))
	binary.BigEndian.PutUint64(value, id)
	for range 1 + c.sim.rng.IntN(3) {
		c.sim.must(c.builder.Add(&batch.Record{Value: value, Time: 1}))
	}
	return c.builder.Finish()
}

// appendNow submits a request, or holds it if earlier ones are waiting. It returns false if a retried request
// must keep waiting.
func (n *node) appendNow(q *request, fresh bool) bool {
	s := n.sim
	r := n.current()
	if r == nil {
		s.oracle.refused(q)
		return true
	}
	if fresh && (len(n.redo)+len(n.held) > 0 || n.between(r)) {
		n.hold(q)
		return true
	}
	err := r.Append(n.clock(), n.wall+ident.Timestamp(s.now/1000)+1e12, q.id, q.batch)
	switch {
	case err == nil:
		n.pending[q.id] = q
		s.logf("n%d: appends request %d", n.number, q.id)
		s.oracle.accepted(n, q)
	case errors.Is(err, ErrFrozen) && fresh:
		n.hold(q)
	case !fresh && (errors.Is(err, ErrFrozen) || errors.Is(err, ErrOverloaded)):
		return false
	default:
		s.counts.Refused++
		s.oracle.refused(q)
	}
	return true
}

func (n *node) hold(q *request) {
	if len(n.held) > 40 {
		n.sim.oracle.refused(q)
		return
	}
	n.held = append(n.held, q)
}

// flush submits the returned requests and then the held ones, unless the range is frozen. It reports whether it
// submitted any.
func (n *node) flush() (any bool) {
	r := n.current()
	if len(n.redo)+len(n.held) == 0 || r != nil && r.state == Frozen || n.between(r) {
		return false
	}
	if r == nil || r.state == Idle && n.sim.cat.activeRange().Owner == n.owner() && r.servedEpoch < n.sim.cat.activeRange().Epoch {
		n.claim() // start leading the child of the range that ended
		return false
	}
	for _, list := range []*[]*request{&n.redo, &n.held} {
		for len(*list) > 0 {
			q := (*list)[0]
			if !n.appendNow(q, false) {
				return any
			}
			*list = (*list)[1:]
			any = true
		}
	}
	return any
}

// between reports whether this process is still waiting for the outcome of ending a parent of r. The parent's
// returned appends must go first.
func (n *node) between(r *Range) bool {
	for _, id := range n.sim.cat.lineage() {
		if before := n.ranges[id]; before != nil && before != r && before.state == Frozen && before.epoch == before.servedEpoch {
			return true
		}
	}
	return false
}

func (n *node) result(r *Range, res Result) {
	s := n.sim
	q := n.pending[res.Token]
	if q == nil {
		s.oracle.fail(n, "a result of no append: %+v", res)
	}
	delete(n.pending, res.Token)
	s.logf("n%d: request %d has fate %d at %d", n.number, q.id, res.Outcome, res.Base)
	switch res.Outcome {
	case Committed:
		s.counts.Committed++
		s.oracle.acknowledged(n, r, q, res)
	case Returned:
		s.counts.Returned++
		s.oracle.refused(q)
		n.redo = append(n.redo, &request{id: q.id, batch: append([]byte(nil), q.batch...)})
	case Dropped:
		s.counts.Dropped++
		s.oracle.refused(q)
	case Lost:
		s.counts.Lost++
	}
}

// read makes a linearizable read, using either the lease or a quorum.
func (c *client) read() {
	s := c.sim
	n := s.primary()
	if n == nil || s.chance(2) {
		n = s.nodes[s.rng.IntN(len(s.nodes))]
		for range 3 {
			if r := n.current(); n.up && r != nil && r.state == Serving {
				break
			}
			n = s.nodes[s.rng.IntN(len(s.nodes))]
		}
	}
	r := n.current()
	if !n.up || r == nil {
		return
	}
	n.input("read", func() {
		floor := s.oracle.floor(r.cfg.Range)
		if s.chance(4) && s.now >= c.until {
			n.readID++
			if r.ReadQuorum(n.clock(), n.readID) == nil {
				n.readers[n.readID] = floor
			}
			return
		}
		at, ok := r.Commit()
		if !ok {
			return
		}
		if at < floor {
			s.counts.Stale++ // a stale leader
		}
		check := func() {
			if r.Leased(n.clock()) {
				s.counts.LeaseReads++
				s.oracle.current(n, r, at, floor)
			}
		}
		if s.chance(2) {
			check()
			return
		}
		n.later(s.between(0, 3*time.Millisecond), func() { n.input("check", check) })
	})
}
