package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// ClusterStatus is one broker's view of the state of the cluster.
type ClusterStatus struct {
	// Cluster is the cluster ID. On a single-node broker, both Cluster and Nodes are empty.
	Cluster string
	Nodes   []NodeStatus
	// clockProblems lists the nodes whose clocks are wrong.
	clockProblems []*problem
	// rotationProblems lists the unfinished replacements of the secret and the certificate authority.
	rotationProblems []*problem
	// QuotaProblems lists the storage quotas that are used up. The request API, which enforces them, fills it in.
	QuotaProblems []*quirev1.Problem
	// Led is set if the control plane has a leader and can accept commands.
	Led bool
	// VotersWanted is how many nodes should vote in the control plane.
	VotersWanted int
	// Topics is the number of topics, including internal ones, and UnhealthyTopics the number with a
	// replication problem. Unhealthy lists up to 1,000 of the latter, worst first.
	Topics, UnhealthyTopics int
	Unhealthy               []TopicHealth
	// Rebalancing is set while sealed segments are being moved to match the current placement.
	Rebalancing bool
	// Exposed names the nodes that other hosts can reach without TLS or authentication.
	Exposed []string
	// Vnodes are the shards of the catalog, the root first.
	Vnodes []VnodeStatus
	// Warnings describe conditions that need an operator before they cause a failure.
	Warnings []string
	// Node is the name of the node whose view this is, and Time is when it was taken.
	Node string
	Time time.Time
	// Usage holds the disk space and traffic counters of each node that responded. On a single-node broker it
	// has one element, with an empty node name.
	Usage []*quirev1.NodeUsage
	// Busiest ranks the topics that are being written, according to the nodes in Usage; see balancer.Rank. It is nil
	// if the cluster's feature level is too low, and empty if all topics are idle.
	Busiest []balancer.TopicLoad
	BucketStatus
	// diskFull is set if this node has no disk space for appends.
	diskFull bool
	// ownFault is set if this node cannot do its work.
	ownFault *liveness.Fault
	// stuck lists the topics that transactions are waiting for.
	stuck []*peerpb.StuckTarget
	// stalled lists the drains and the rebalance that are waiting for an operator.
	stalled []stalledMove
}

// Role is a node's Raft role in the control plane.
type Role uint8

// These are the roles that a node can have in the control plane's Raft group.
const (
	// RoleNone means that the node is not a member of the Raft group yet.
	RoleNone Role = iota
	RoleLearner
	RoleVoter
	RoleLeader
)

// String returns the name of the role.
func (r Role) String() string { return [...]string{"none", "learner", "voter", "leader"}[r] }

// NodeStatus is the status of one node.
type NodeStatus struct {
	Name               string
	Store              ident.StoreID
	Listen, HTTP, Peer string
	Attributes         map[string]string
	Alive              bool
	Role               Role
	// Fault is set if the node is running but cannot do its work, and faultCause describes it.
	Fault      liveness.Kind
	faultCause string
	// DiskFull is set if the node has no disk space for appends.
	DiskFull bool
	// Draining is set while the node's ranges and replicas are being moved to other nodes.
	Draining bool
	// Leads is the number of ranges that the node leads. Copies is the number of segment replicas assigned to
	// it, including open ones, and Missing the number that it has yet to fetch. CopyBytes and MissingBytes are
	// their sizes, for sealed segments only.
	Leads, Copies, CopyBytes, Missing, MissingBytes uint64
	// Written is the number of group commits that the node's store has completed. Of two copies of a data
	// directory, the one with the higher value is newer.
	Written uint64
}

// TopicHealth summarizes the replication state of a topic.
type TopicHealth struct {
	Topic string
	// Ranges is the number of active ranges. Blocked counts those that cannot accept appends because they have
	// no majority of live replicas with free disk space. UnderReplicated counts those with fewer live replicas
	// than wanted.
	Ranges, Blocked, UnderReplicated int
	// Segments is the number of sealed segments, and UnderReplicatedSegments the number with too few replicas.
	Segments, UnderReplicatedSegments int
	// Copies is the lowest replica count of any range or segment, and Wanted is the target.
	Copies, Wanted int
	// TooFewZones is the number of ranges whose live replicas span fewer than ZonesWanted zones. Zones is the
	// lowest zone count of any range, or 0 if the topic has no zone requirement.
	TooFewZones, Zones, ZonesWanted int
}

// statusTimeout is how long a status request waits for the control plane and the other nodes.
const statusTimeout = time.Second

// minInventoryTimeout is the minimum time that the nodes get to list their segments for a status request, even
// if waiting for a leaderless control plane has used up the request's timeout. Without it, all segments of the
// surviving nodes would be reported as missing.
const minInventoryTimeout = 250 * time.Millisecond

// ClusterStatus reports the state of all nodes and topics. It works even if the control plane has no leader.
func (b *Broker) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s := ClusterStatus{Node: b.name(), Time: b.Now().Time(), Warnings: b.sizes.currentWarnings(), diskFull: b.store.Full()}
	usage := make(chan []*quirev1.NodeUsage, 1)
	go func() { usage <- b.clusterUsage(limited) }()
	stuck := make(chan []*peerpb.StuckTarget, 1)
	go func() { stuck <- b.stuckTargets(limited) }()
	s.Vnodes = b.vnodeStatuses(limited)
	s.Led = s.Vnodes[catalog.Root].Led
	nodes := b.Topics.Nodes()
	alive := b.aliveFunc(nodes, s.Led)
	s.ownFault = b.faultOf(b.owner.Store)
	nodes = slices.DeleteFunc(nodes, func(n *catalog.Node) bool { return n.Lost })
	s.clockProblems = b.clockProblems(nodes)
	if b.cluster == nil && b.cfg.Exposed {
		s.Exposed = []string{"this broker"}
	}
	for _, n := range nodes {
		if n.Exposed() {
			s.Exposed = append(s.Exposed, n.Name)
		}
		node := NodeStatus{
			Name: n.Name, Store: n.Store, Listen: n.Listen, HTTP: n.HTTP, Peer: n.Peer,
			Attributes: n.UserAttrs(), Alive: alive(n.Store), Role: b.role(n.Store, s.Led),
			DiskFull: b.members.Full(n.Store), Draining: n.Draining, Written: b.cluster.Written(n.Store),
		}
		if f := b.faultOf(n.Store); f != nil {
			node.Fault, node.faultCause = f.Kind, membership.Explain(nodes, f)
		}
		s.Nodes = append(s.Nodes, node)
	}
	s.VotersWanted = planner.WantedVoters(b.control.Root().Membership(), nodes)
	slices.SortFunc(s.Nodes, func(x, y NodeStatus) int { return cmp.Compare(x.Name, y.Name) })
	// Read the topics before asking the nodes, so that their responses cover every segment.
	changes := b.summaries.status.changes(b.control)
	if b.cluster != nil {
		b.control.ViewRoot(func(state *catalog.State) {
			s.Cluster, s.Rebalancing = state.Cluster().String(), state.Rebalancing() > 0
		})
	}
	deadline, _ := limited.Deadline()
	listing, stop := context.WithTimeout(ctx, max(time.Until(deadline), minInventoryTimeout))
	defer stop()
	survey := b.repairer.Survey(listing, nodes, alive)
	totals := b.summaries.status.update(changes, b.conditionsOf(nodes, alive, survey))
	s.stalled = b.stalledMoves(&s, nodes, survey.Holds)
	s.Usage, s.stuck = <-usage, <-stuck
	s.rotationProblems = b.rotationProblems(s.Usage)
	s.Busiest = b.busiestTopics(s.Usage)
	s.BucketStatus = b.bucketStatus(totals.bucket, s.Usage)
	s.Topics, s.UnhealthyTopics, s.Unhealthy = totals.topics, totals.unhealthy, totals.worst
	statuses := loadsOf(s.Nodes)
	for _, l := range totals.loads {
		if n := statuses[l.Store]; n != nil {
			n.Leads, n.Copies, n.CopyBytes, n.Missing, n.MissingBytes = l.Leads, l.Copies, l.CopyBytes, l.Missing, l.MissingBytes
		}
	}
	return s, nil
}

// Shortages reports whether a live node's disk is full, and whether this node's key memory is. It contacts no other node.
func (b *Broker) Shortages() (disk, keyMemory bool) {
	disk = b.store.Full() || slices.ContainsFunc(b.Topics.Nodes(), func(n *catalog.Node) bool {
		return !n.Lost && b.members.Alive(n.Store) && b.members.Full(n.Store)
	})
	return disk, b.Topics.KeyMemory().Full()
}

// Liveness reports whether the control plane has a leader, and which nodes that leader considers alive. Clients request
// it whenever a response is late, so unlike ClusterStatus it does not visit the topics or query all nodes.
func (b *Broker) Liveness(ctx context.Context) *quirev1.ClusterStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	m := &quirev1.ClusterStatusResponse{Led: b.control.Root().Barrier(ctx) == nil}
	for _, n := range b.Topics.Nodes() {
		if !n.Lost {
			m.Nodes = append(m.Nodes, &quirev1.Node{Listen: n.Listen, Alive: b.members.Alive(n.Store)})
		}
	}
	return m
}

// DescribeTopic extends topics.Manager.DescribeTopic with the nodes that hold each segment.
func (b *Broker) DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error) {
	d, err := b.Topics.DescribeTopic(ctx, name)
	if err != nil || b.cluster == nil {
		return d, err
	}
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(b.Topics.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	slices.SortFunc(nodes, func(x, y *catalog.Node) int { return cmp.Compare(x.Name, y.Name) })
	t, err := b.Topics.Lookup(name)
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

// nodeLoads indexes node statuses by store, for accumulating their load.
type nodeLoads map[ident.StoreID]*NodeStatus

func loadsOf(nodes []NodeStatus) nodeLoads {
	l := make(nodeLoads, len(nodes))
	for i := range nodes {
		l[nodes[i].Store] = &nodes[i]
	}
	return l
}

// add adds a topic's leaders and replicas to the counts of their nodes if sign is 1, and subtracts them if it is -1.
func (l nodeLoads) add(t *catalog.Topic, has repair.Holds, sign int) {
	one := uint64(sign) // wraps around for -1, and so do the sums
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i]
			for _, s := range g.Replicas {
				n := l[s]
				if n == nil {
					continue
				}
				n.Copies += one
				n.CopyBytes += one * g.Bytes
				if !has(s, g.ID) {
					n.Missing += one
					n.MissingBytes += one * g.Bytes
				}
			}
		}
		if r.Open == nil {
			continue
		}
		if n := l[r.Owner.Store]; n != nil {
			n.Leads += one
		}
		for _, s := range r.Open.Replicas {
			if n := l[s]; n != nil {
				n.Copies += one
			}
		}
	}
}

// role returns a store's role in the root Raft group.
func (b *Broker) role(store ident.StoreID, led bool) Role {
	leader, _ := b.control.Root().Leader()
	return roleIn(b.control.Root().Membership(), store, led && leader == store)
}

func roleIn(m multiraft.Membership, store ident.StoreID, leads bool) Role {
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

// health computes the replication state of a topic.
func health(t *catalog.Topic, nodes []*catalog.Node, alive, full func(ident.StoreID) bool, has repair.Holds) TopicHealth {
	h := TopicHealth{
		Topic: t.Name.Short(), Wanted: planner.Replicas(t.Settings.Replicas, max(planner.Remaining(nodes), 1)), ZonesWanted: int(t.Settings.SpreadMin),
	}
	h.Copies, h.Zones = h.Wanted, h.ZonesWanted
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i].OpenSegment
			if !slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return g.On(n.Store) }) {
				continue // the segment is only in the bucket, or permanently lost and an operator has accepted that
			}
			h.Segments++
			n := countReplicas(g, func(s ident.StoreID) bool { return has(s, g.ID) })
			if h.Copies = min(h.Copies, n); n < h.Wanted {
				h.UnderReplicatedSegments++
			}
		}
		if r.Open == nil {
			continue
		}
		h.Ranges++
		if countReplicas(r.Open, func(s ident.StoreID) bool { return alive(s) && !full(s) }) <= len(r.Open.Replicas)/2 {
			h.Blocked++
		}
		n := countReplicas(r.Open, alive)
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

// countReplicas returns the number of a segment's replicas that satisfy match.
func countReplicas(g *catalog.OpenSegment, match func(ident.StoreID) bool) (n int) {
	for _, s := range g.Replicas {
		if !s.IsZero() && match(s) {
			n++
		}
	}
	return n
}
