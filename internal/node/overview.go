package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reconcile"
	"github.com/quirelog/quire/internal/repair"
	"github.com/quirelog/quire/internal/topics"
)

// ClusterStatus is how the cluster is, as one of its brokers sees it.
type ClusterStatus struct {
	// Cluster is its identity; empty for a broker that is alone, which has no nodes.
	Cluster string
	Nodes   []NodeStatus
	// Led: the control plane has a leader, and so takes commands.
	Led bool
	// VotersWanted is how many nodes should vote in the control plane.
	VotersWanted int
	// Topics counts all of them, internal ones too. Unhealthy are those that lack
	// something, the worst first, at most 1,000; UnhealthyTopics counts them.
	Topics, UnhealthyTopics int
	Unhealthy               []TopicHealth
	// Rebalancing: sealed segments are moved to where new ones would be.
	Rebalancing bool
	// Exposed are the nodes that others reach without TLS and without a login.
	Exposed []string
	// Vnodes are the shards of the catalog, the root first.
	Vnodes []VnodeStatus
	// Warnings describe conditions that need an operator before they cause a failure.
	Warnings []string
}

// Role is what a node is in the control plane.
type Role uint8

// The roles.
const (
	// RoleNone is that of a node which is not a member yet.
	RoleNone Role = iota
	RoleLearner
	RoleVoter
	RoleLeader
)

// String is the name of the role.
func (r Role) String() string { return [...]string{"none", "learner", "voter", "leader"}[r] }

// NodeStatus is one node.
type NodeStatus struct {
	Name               string
	Store              ident.StoreID
	Listen, HTTP, Peer string
	Attributes         map[string]string
	Alive              bool
	Role               Role
	// DiskFull: its disk has no room for appends.
	DiskFull bool
	// Draining: it gives away what it leads and holds.
	Draining bool
	// Leads counts the ranges that it leads, Copies the segments that it is to hold, open ones too, and Missing
	// those of them that it has yet to copy.
	Leads, Copies, CopyBytes, Missing, MissingBytes uint64
	// Written is how far its store has written: of two copies of its directory the one with more is newer.
	Written uint64
}

// TopicHealth counts what a topic lacks.
type TopicHealth struct {
	Topic string
	// Ranges take records, but for the Blocked ones: of those no majority of the copies
	// is alive and has room on its disk. UnderReplicated ones have fewer live copies than the topic is to have.
	Ranges, Blocked, UnderReplicated int
	// Segments are sealed, and UnderReplicatedSegments have fewer replicas as well.
	Segments, UnderReplicatedSegments int
	// Copies is the least that there is of any range or segment, Wanted what is to be.
	Copies, Wanted int
	// TooFewZones counts the ranges that have live replicas in fewer zones than the topic asks for: ZonesWanted.
	// Zones is the least of any range, and 0 if it asks for none.
	TooFewZones, Zones, ZonesWanted int
}

// leaderLimit is how long the leader of the control plane has for its answer.
const leaderLimit = time.Second

// ClusterStatus looks at all nodes and topics. It works without a leader too.
func (b *Broker) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	limited, cancel := context.WithTimeout(ctx, leaderLimit)
	defer cancel()
	s := ClusterStatus{Vnodes: b.vnodes(limited), Warnings: b.sizes.currentWarnings()}
	s.Led = s.Vnodes[catalog.Root].Led
	nodes := b.Nodes()
	// Without a leader nobody says who is alive but the connections of this broker.
	alive := b.members.Alive
	if !s.Led && b.cluster != nil {
		present := b.cluster.Present(nodes)
		alive = func(id ident.StoreID) bool { return slices.Contains(present, id) }
	}
	nodes = slices.DeleteFunc(nodes, func(n *catalog.Node) bool { return n.Lost })
	if b.cluster == nil && b.cfg.Exposed {
		s.Exposed = []string{"this broker"}
	}
	for _, n := range nodes {
		if n.Exposed() {
			s.Exposed = append(s.Exposed, n.Name)
		}
		s.Nodes = append(s.Nodes, NodeStatus{
			Name: n.Name, Store: n.Store, Listen: n.Listen, HTTP: n.HTTP, Peer: n.Peer,
			Attributes: n.Described(), Alive: alive(n.Store), Role: b.role(n.Store, s.Led),
			DiskFull: b.members.Full(n.Store), Draining: n.Draining, Written: b.cluster.Written(n.Store),
		})
	}
	s.VotersWanted = reconcile.Electorate(max(len(nodes), 1))
	slices.SortFunc(s.Nodes, func(x, y NodeStatus) int { return cmp.Compare(x.Name, y.Name) })
	all := b.control.Topics() // the inventory comes afterwards, so that it knows of their segments
	if s.Topics = len(all); b.cluster != nil {
		b.control.ViewRoot(func(state *catalog.State) {
			s.Cluster, s.Rebalancing = state.Cluster().String(), state.Rebalancing() > 0
		})
	}
	has := b.repairer.Inventory(limited, nodes, alive)
	loads := loadsOf(s.Nodes)
	for _, t := range all {
		loads.add(t, has)
		if h := health(t, nodes, alive, b.members.Full, has); h.Blocked+h.UnderReplicated+h.UnderReplicatedSegments+h.TooFewZones > 0 {
			s.Unhealthy = append(s.Unhealthy, h)
		}
	}
	s.UnhealthyTopics = len(s.Unhealthy)
	slices.SortStableFunc(s.Unhealthy, func(x, y TopicHealth) int {
		return cmp.Or(cmp.Compare(y.Blocked, x.Blocked), cmp.Compare(x.Copies, y.Copies), cmp.Compare(x.Topic, y.Topic))
	})
	s.Unhealthy = s.Unhealthy[:min(len(s.Unhealthy), maxList)]
	return s, nil
}

// DescribeTopic shows a topic as an operator sees it. The errors are those of topics.Base.
func (b *Broker) DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error) {
	d, err := b.Base.DescribeTopic(ctx, name)
	if err != nil || b.cluster == nil {
		return d, err
	}
	limited, cancel := context.WithTimeout(ctx, leaderLimit)
	defer cancel()
	nodes := slices.DeleteFunc(b.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	slices.SortFunc(nodes, func(x, y *catalog.Node) int { return cmp.Compare(x.Name, y.Name) })
	t, err := b.Lookup(name)
	if err != nil {
		return d, err
	}
	has := b.repairer.Inventory(limited, nodes, b.members.Alive)
	replicas := map[ident.SegmentID]catalog.OpenSegment{}
	for _, cr := range t.Info().Ranges {
		for _, g := range cr.All() {
			replicas[g.ID] = g
		}
	}
	for _, r := range d.Ranges {
		for i := range r.Segments {
			s := &r.Segments[i]
			g := replicas[s.ID]
			for _, n := range nodes {
				if g.On(n.Store) && (s.Sealed && has(n.Store, s.ID) || !s.Sealed && b.members.Alive(n.Store)) {
					s.Nodes = append(s.Nodes, n.Name)
				}
			}
		}
	}
	return d, nil
}

// loads are the nodes by their stores.
type loads map[ident.StoreID]*NodeStatus

func loadsOf(nodes []NodeStatus) loads {
	l := make(loads, len(nodes))
	for i := range nodes {
		l[nodes[i].Store] = &nodes[i]
	}
	return l
}

// add counts what the nodes have of a topic.
func (l loads) add(t *catalog.Topic, has repair.Holds) {
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i]
			for _, s := range g.Replicas {
				n := l[s]
				if n == nil {
					continue
				}
				n.Copies++
				n.CopyBytes += g.Bytes
				if !has(s, g.ID) {
					n.Missing++
					n.MissingBytes += g.Bytes
				}
			}
		}
		if r.Open == nil {
			continue
		}
		if n := l[r.Owner.Store]; n != nil {
			n.Leads++
		}
		for _, s := range r.Open.Replicas {
			if n := l[s]; n != nil {
				n.Copies++
			}
		}
	}
}

// role is that of a store's node.
func (b *Broker) role(store ident.StoreID, led bool) Role {
	leader, _ := b.control.Root().Leader()
	return roleIn(b.control.Root().Membership(), store, led && leader == store)
}

func roleIn(m consensus.Membership, store ident.StoreID, leads bool) Role {
	id, member := m.Find(store)
	switch {
	case !member:
		return RoleNone
	case leads:
		return RoleLeader
	case m.Voter(id):
		return RoleVoter
	}
	return RoleLearner
}

// health counts the copies of a topic on these nodes.
func health(t *catalog.Topic, nodes []*catalog.Node, alive, full func(ident.StoreID) bool, has repair.Holds) TopicHealth {
	h := TopicHealth{
		Topic: t.Name.Short(), Wanted: reconcile.Replicas(t.Settings.Replicas, max(reconcile.Remaining(nodes), 1)), ZonesWanted: int(t.Settings.SpreadMin),
	}
	h.Copies, h.Zones = h.Wanted, h.ZonesWanted
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i].OpenSegment
			if !slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return g.On(n.Store) }) {
				continue // lost for ever, as somebody has accepted
			}
			h.Segments++
			n := copies(g, func(s ident.StoreID) bool { return has(s, g.ID) })
			if h.Copies = min(h.Copies, n); n < h.Wanted {
				h.UnderReplicatedSegments++
			}
		}
		if r.Open == nil {
			continue
		}
		h.Ranges++
		if copies(r.Open, func(s ident.StoreID) bool { return alive(s) && !full(s) }) <= len(r.Open.Replicas)/2 {
			h.Blocked++
		}
		n := copies(r.Open, alive)
		if h.Copies = min(h.Copies, n); n < h.Wanted {
			h.UnderReplicated++
		}
		if h.ZonesWanted == 0 {
			continue
		}
		zones := catalog.Zones(nodes, t.Settings.Spread, func(n *catalog.Node) bool { return r.Open.On(n.Store) && alive(n.Store) })
		if zones < h.ZonesWanted {
			h.TooFewZones++
			h.Zones = min(h.Zones, zones)
		}
	}
	return h
}

// copies counts the stores of a segment of which something is so.
func copies(g *catalog.OpenSegment, so func(ident.StoreID) bool) (n int) {
	for _, s := range g.Replicas {
		if !s.IsZero() && so(s) {
			n++
		}
	}
	return n
}
