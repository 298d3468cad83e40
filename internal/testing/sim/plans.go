package sim

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// firstPlanned is the lowest seed whose run includes planned operations (leadership transfers and node drains)
// and replica repair. Lower seeds omit them, which leaves more of the run to unplanned failovers.
const firstPlanned = 1_000_000

func (s *sim) plan() {
	if s.cfg.Seed < firstPlanned {
		return
	}
	s.Every(100*time.Millisecond, 2*time.Second, s.handOver)
	s.Every(20*time.Millisecond, 200*time.Millisecond, func() { s.onRandomNode((*node).heal) })
	s.Every(20*time.Millisecond, 200*time.Millisecond, func() { s.onRandomNode((*node).assign) })
	s.Every(time.Second, 10*time.Second, func() { s.onRandomNode((*node).drain) })
}

// onRandomNode runs do on a random node, provided that it is not paused and knows the topic.
func (s *sim) onRandomNode(do func(*node, *catalog.Topic)) {
	if n := s.randomMember(); n != nil && !n.Paused && n.topic() != nil {
		n.Input(func() { do(n, n.topic()) })
	}
}

// drain starts draining a random node, or stops the drain in progress.
func (n *node) drain(*catalog.Topic) {
	nodes := n.control.Catalog.Root().Nodes()
	at := slices.IndexFunc(nodes, func(o *catalog.Node) bool { return o.Draining })
	if at < 0 && !n.s.Calm {
		at = n.s.Rand.IntN(len(nodes))
	}
	if at >= 0 && (nodes[at].Draining || planner.Remaining(nodes) > 3) {
		n.control.Propose(catalog.DrainNode{Store: nodes[at].Store, Drain: !nodes[at].Draining}, func(plane.Outcome) {})
	}
}

// assign proposes a new replica set for one sealed segment, if the planner wants a change.
func (n *node) assign(t *catalog.Topic) {
	nodes := n.control.Catalog.Root().Nodes()
	l := planner.LayoutOf(t.Settings, max(planner.Remaining(nodes), 1))
	cr := t.Ranges[n.s.Rand.IntN(len(t.Ranges))]
	for i := range cr.Segments {
		g := &cr.Segments[i]
		whole := func(s ident.StoreID) bool { return !n.s.nodeOf(s).Lost && n.s.nodeOf(s).Disk.HasComplete(g) }
		next, _ := planner.Assign(nodes, n.alive, l, planner.Sealed{ID: g.ID, Have: g.Replicas, Rebalance: t.Version%4 == 0}, whole)
		if !slices.Equal(next, g.Replicas) {
			c := catalog.AssignReplicas{Topic: t.ID, Range: cr.ID, Segment: g.ID, Before: g.Replicas, After: next}
			n.control.Propose(c, func(plane.Outcome) {})
			return
		}
	}
}

// heal repairs one sealed segment that is assigned to this store but is missing or incomplete.
func (n *node) heal(t *catalog.Topic) {
	cr := t.Ranges[n.s.Rand.IntN(len(t.Ranges))]
	for i := range cr.Segments {
		g := &cr.Segments[i]
		from := n.s.nodeAmong(g.Replicas)
		if !g.On(n.store) || n.Disk.HasComplete(g) || from == n || from.Lost || !from.Up || !from.Disk.HasComplete(g) {
			continue
		}
		if p := n.drivers[cr.ID]; p != nil {
			p.step().Forget(g.ID)
		}
		n.Disk.CopyFrom(from.Disk, cr.ID, g, func() bool {
			now, ok := n.control.Catalog.Topic(t.ID)
			if !ok {
				return false
			}
			r, ok := now.Range(cr.ID)
			return ok && slices.ContainsFunc(r.Segments, func(o catalog.SealedSegment) bool { return o.ID == g.ID && o.On(n.store) })
		})
		return
	}
}

// handOver makes the leader of a random range transfer leadership, as in a graceful shutdown.
func (s *sim) handOver() {
	t := s.oracle.topic()
	if s.Calm || t == nil {
		return
	}
	cr := t.Route(ident.Position(s.Rand.Uint64()))
	n := s.nodeOf(cr.Owner.Store)
	heir := cr.Open.Replicas[s.Rand.IntN(len(cr.Open.Replicas))]
	if heir.IsZero() || heir == n.store || !n.Up || n.Paused || !s.nodeOf(heir).Up {
		return
	}
	to := s.nodeOf(heir)
	n.Input(func() {
		if p := n.drivers[cr.ID]; p != nil && p.lead().TransferLeadership(to.owner()) {
			s.counts.HandOvers++
			s.Logf("n%d: hands %v over to n%d", n.Number, cr.ID, to.Number)
		}
	})
}
