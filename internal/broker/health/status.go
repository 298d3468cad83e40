package health

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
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
	Vnodes []clusterops.VnodeStatus
	// Warnings describe conditions that need an operator before they cause a failure.
	Warnings []string
	// Node is the name of the node whose view this is, and Time is when it was taken.
	Node string
	Time time.Time
	// Usage holds the disk space and traffic counters of each node that responded. On a single-node broker it
	// has one element, with an empty node name.
	Usage []*quirev1.NodeUsage
	// Busiest ranks the topics that are being written, according to the nodes in Usage; see balancer.Rank.
	Busiest []balancer.TopicLoad
	BucketStatus
	// site says whether the cluster is read-only.
	site catalog.Site
	// diskFull is set if this node has no disk space for appends.
	diskFull bool
	// ownFault is set if this node cannot do its work.
	ownFault *liveness.Fault
	// stuck lists the topics that transactions are waiting for.
	stuck []*peerpb.StuckTarget
	// slowTxns has the Kafka transactions that have been open for long, or cannot finish.
	slowTxns slowTxns
	// stalled lists the drains and the rebalance that are waiting for an operator.
	stalled []stalledMove
	// silent names the live nodes that did not list their segments in time, so that their copies are not counted.
	silent []string
	// uncompacted names the topics whose cleanup.policy=compact has no effect.
	uncompacted []string
	// secretReplaced is set if the cluster has ever retired a secret.
	secretReplaced bool
}

// statusTimeout is how long a status request waits for the control plane and the other nodes.
const statusTimeout = time.Second

// minInventoryTimeout is the minimum time that the nodes get to list their segments for a status request, even
// if waiting for a leaderless control plane has used up the request's timeout. Without it, all segments of the
// surviving nodes would be reported as missing.
const minInventoryTimeout = 250 * time.Millisecond

// ClusterStatus reports the state of all nodes and topics. It works even if the control plane has no leader.
func (rp *Reporter) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s := ClusterStatus{Node: rp.cfg.Name, Time: rp.cfg.Clock.Timestamp().Time(), Warnings: rp.cfg.Vnodes.Warnings(), diskFull: rp.cfg.Store.Full()}
	usage := make(chan []*quirev1.NodeUsage, 1)
	go func() { usage <- rp.cfg.Usage.clusterUsage(limited) }()
	stuck := make(chan []*peerpb.StuckTarget, 1)
	go func() { stuck <- rp.stuckTargets(limited) }()
	slow := make(chan slowTxns, 1)
	go func() { slow <- rp.slowKafkaTxns(limited) }()
	s.Vnodes = rp.cfg.Vnodes.Statuses(limited)
	s.site = rp.cfg.Control.Site()
	s.Led = s.Vnodes[catalog.Root].Led
	nodes := rp.cfg.Control.Nodes()
	alive := rp.aliveFunc(nodes, s.Led)
	s.ownFault = rp.faultOf(rp.cfg.Self)
	nodes = slices.DeleteFunc(nodes, func(n *catalog.Node) bool { return n.Lost })
	s.clockProblems = rp.clockProblems(nodes)
	if rp.cfg.Cluster == nil && rp.cfg.Exposed {
		s.Exposed = []string{"this broker"}
	}
	for _, n := range nodes {
		if n.Exposed() {
			s.Exposed = append(s.Exposed, n.Name)
		}
		node := NodeStatus{
			Name: n.Name, Store: n.Store, Listen: n.Listen, HTTP: n.HTTP, Peer: n.Peer,
			Kafka: n.Kafka(catalog.KafkaMain), KafkaExternal: n.Kafka(catalog.KafkaExternal),
			Attributes: n.UserAttrs(), Alive: alive(n.Store), Role: rp.role(n.Store, s.Led),
			DiskFull: rp.cfg.Members.Full(n.Store), Draining: n.Draining, Written: rp.cfg.Cluster.Written(n.Store),
		}
		if f := rp.faultOf(n.Store); f != nil {
			node.Fault, node.faultCause = f.Kind, membership.Explain(nodes, f)
		}
		s.Nodes = append(s.Nodes, node)
	}
	s.VotersWanted = planner.WantedVoters(rp.cfg.Control.Root().Membership(), nodes)
	slices.SortFunc(s.Nodes, func(x, y NodeStatus) int { return cmp.Compare(x.Name, y.Name) })
	// Read the topics before asking the nodes, so that their responses cover every segment.
	changes := rp.summary.changes(rp.cfg.Control)
	if rp.cfg.Cluster != nil {
		rp.cfg.Control.ViewRoot(func(state *catalog.State) {
			s.Cluster, s.Rebalancing = state.Cluster().String(), state.Rebalancing() > 0
		})
		s.secretReplaced = len(rp.cfg.Cluster.RetiredSecrets()) > 0
	}
	deadline, _ := limited.Deadline()
	listing, stop := context.WithTimeout(ctx, max(time.Until(deadline), minInventoryTimeout))
	defer stop()
	survey := rp.cfg.Repairer.Survey(listing, nodes, alive)
	s.silent = s.nodesWhere(func(n *NodeStatus) bool {
		_, responded := survey[n.Store]
		return n.Alive && !responded
	})
	totals := rp.summary.update(changes, rp.conditionsOf(nodes, alive, survey))
	s.stalled = rp.stalledMoves(&s, nodes, survey.Holds)
	s.Usage, s.stuck, s.slowTxns = <-usage, <-stuck, <-slow
	s.rotationProblems = rp.cfg.Usage.rotationProblems(s.Usage)
	s.Busiest = rp.busiestTopics(s.Usage)
	s.BucketStatus = rp.bucketStatus(totals.bucket, s.Usage)
	s.Topics, s.UnhealthyTopics, s.Unhealthy = totals.topics, totals.unhealthy, totals.worst
	if rp.canCompact() {
		s.uncompacted = totals.uncompacted
	}
	statuses := loadsOf(s.Nodes)
	for _, l := range totals.loads {
		if n := statuses[l.Store]; n != nil {
			n.Leads, n.Copies, n.CopyBytes, n.Missing, n.MissingBytes = l.Leads, l.Copies, l.CopyBytes, l.Missing, l.MissingBytes
		}
	}
	return s, nil
}

// Shortages reports whether a live node's disk is full, and whether this node's key memory is. It contacts no other node.
func (rp *Reporter) Shortages() (disk, keyMemory bool) {
	disk = rp.cfg.Store.Full() || slices.ContainsFunc(rp.cfg.Control.Nodes(), func(n *catalog.Node) bool {
		return !n.Lost && rp.cfg.Members.Alive(n.Store) && rp.cfg.Members.Full(n.Store)
	})
	return disk, rp.cfg.Topics.KeyMemory().Full()
}

// Liveness reports whether the control plane has a leader, and which nodes that leader considers alive. Clients request
// it whenever a response is late, so unlike ClusterStatus it does not visit the topics or query all nodes.
func (rp *Reporter) Liveness(ctx context.Context) *quirev1.ClusterStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	m := &quirev1.ClusterStatusResponse{Led: rp.cfg.Control.Root().Barrier(ctx) == nil}
	for _, n := range rp.cfg.Control.Nodes() {
		if !n.Lost {
			m.Nodes = append(m.Nodes, &quirev1.Node{Listen: n.Listen, Alive: rp.cfg.Members.Alive(n.Store)})
		}
	}
	return m
}

// busiestTopics merges the rankings of the nodes.
func (rp *Reporter) busiestTopics(nodes []*quirev1.NodeUsage) []balancer.TopicLoad {
	var loads []balancer.TopicLoad
	for _, n := range nodes {
		for _, l := range n.BusiestTopics {
			loads = append(loads, balancer.TopicLoad{Topic: l.Topic, Rate: l.BytesPerSecond, HotKey: l.HotKey})
		}
	}
	return balancer.Rank(loads)
}
