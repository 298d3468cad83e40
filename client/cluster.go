package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ClusterStatus is the state of a cluster as seen by the responding broker.
type ClusterStatus struct {
	// Cluster is the cluster ID. For a standalone broker, Cluster and Nodes are empty.
	Cluster string
	Nodes   []Node
	// Led indicates that the control plane has a leader, so topics can be created and changed.
	Led bool
	// VotersWanted is the target number of voters in the control plane.
	VotersWanted int
	// Topics is the total number of topics, including internal ones. UnhealthyTopics is the number of degraded
	// topics, and Unhealthy lists the worst 1,000 of them.
	Topics, UnhealthyTopics int
	Unhealthy               []TopicHealth
	// Rebalancing indicates that a rebalance is in progress. See [Admin.Rebalance].
	Rebalancing bool
	// Exposed lists the nodes that are reachable from other hosts without TLS or authentication.
	Exposed []string
	// Vnodes lists the shards of the catalog (the cluster's metadata store), ordered by shard number.
	Vnodes []Vnode
	// Warnings describe conditions that need an operator before they cause a failure.
	Warnings []string
	// Problems lists what needs attention, the critical problems first. Usage has an element for each node that has
	// responded. Brokers of earlier releases report neither.
	Problems []Problem
	Usage    []NodeUsage
	// Bucket is nil if the cluster has no bucket and no tiered topics.
	Bucket *BucketStatus

	// Deprecated: Use UnhealthyTopics instead of AilingTopics, and Unhealthy instead of Ailing.
	AilingTopics int
	Ailing       []TopicHealth
}

// Problem is a condition of a cluster that needs attention.
type Problem struct {
	// Kind is a stable identifier, such as "node_dead" or "no_quorum".
	Kind string
	// Critical indicates that some requests fail because of the problem.
	Critical               bool
	Summary, Cause, Remedy string
	// Node is the affected node, and Topic the most affected topic. Either may be empty.
	Node, Topic string
}

// NodeUsage is the disk space and the traffic of one node.
type NodeUsage struct {
	// Node is empty for a standalone broker.
	Node string
	// DiskFreeBytes and DiskSizeBytes are both 0 if the file system does not report them.
	DiskFreeBytes, DiskSizeBytes uint64
	// These traffic counters are totals since the time in the Started field. An append is counted on the leader
	// of its range, and a fetch on the node that serves it.
	Started                        time.Time
	AppendedRecords, AppendedBytes uint64
	FetchedRecords, FetchedBytes   uint64
}

// Node describes a node of a cluster. Listen, HTTP and Peer are host:port addresses, or empty if the node has
// no such listener.
type Node struct {
	Name string
	// Store is the ID of the node's data directory.
	Store              string
	Listen, HTTP, Peer string
	// Kafka and KafkaExternal are the addresses that the node advertises on its two Kafka listeners. Either may be empty.
	Kafka, KafkaExternal string
	Attributes           map[string]string
	Alive                bool
	// Role is "leader", "voter", "learner", or "none" for a node that is not yet a member.
	Role string
	// Fault is the reason why a running node cannot do its work: "disk_stalled", "link_failed" or "node_unresponsive".
	// It is empty for a node that is healthy or down.
	Fault string
	// DiskFull indicates that the node has no disk space for appends.
	DiskFull bool
	// Draining indicates that the node's leaderships and replicas are being moved to other nodes.
	Draining bool
	// Leads is the number of ranges that the node leads. Copies is the number of segment replicas assigned to
	// it, and Missing is the number of those that it has not copied yet.
	Leads, Copies, Missing  int
	CopyBytes, MissingBytes int64
	// Written is a position that advances as the node writes to its data directory. Of two copies of the same
	// directory, the one with the higher value is newer.
	Written uint64
}

// TopicHealth describes the replication health of a topic.
type TopicHealth struct {
	Topic string
	// Ranges is the number of active ranges. Blocked counts the ranges with too few live replicas to accept
	// writes, and UnderReplicated the ranges with fewer live replicas than configured.
	Ranges, Blocked, UnderReplicated int
	// Segments is the number of sealed segments. UnderReplicatedSegments counts those with fewer live replicas
	// than configured.
	Segments, UnderReplicatedSegments int
	// Copies is the lowest replica count of any range or segment. CopiesWanted is the configured count.
	Copies, CopiesWanted int
	// TooFewZones counts the ranges whose live replicas span fewer zones than ZonesWanted, the topic's
	// spread-min setting. Zones is the lowest zone count of any range. Zones and ZonesWanted are 0 if
	// spread-min is not set.
	TooFewZones, Zones, ZonesWanted int

	// Deprecated: Use UnderReplicated instead of Thin, UnderReplicatedSegments instead of ThinSegments, and
	// TooFewZones instead of Narrow.
	Thin, ThinSegments, Narrow int
}

// RemoveNode removes a drained or permanently dead node from the cluster. Its replicas are rebuilt on other
// nodes. RemoveNode fails with [status.NodeNeeded] if the node is alive and not drained, or if it holds the
// only copy of some data.
func (a *Admin) RemoveNode(ctx context.Context, name string) error {
	return a.removeNode(ctx, &quirev1.RemoveNodeRequest{Name: name})
}

// ForceRemoveNode removes a dead node even if that loses data. Records stored only on that node are lost,
// including acknowledged ones, and readers are notified of the loss. Topics that had no quorum without the node
// accept writes again.
func (a *Admin) ForceRemoveNode(ctx context.Context, name string) error {
	return a.removeNode(ctx, &quirev1.RemoveNodeRequest{Name: name, AcceptLoss: true})
}

func (a *Admin) removeNode(ctx context.Context, req *quirev1.RemoveNodeRequest) error {
	return a.c.request(ctx, req, &quirev1.RemoveNodeResponse{}, "removing node "+req.Name)
}

// DrainNode starts moving a node's leaderships and replicas to other nodes, so that it can be removed. Use
// [Admin.ClusterStatus] to follow the progress and [Admin.CancelDrain] to stop it.
func (a *Admin) DrainNode(ctx context.Context, name string) error {
	return a.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: name}, "draining node "+name)
}

// CancelDrain stops draining a node. Data that has already moved is not moved back.
func (a *Admin) CancelDrain(ctx context.Context, name string) error {
	return a.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: name, Cancel: true}, "canceling the drain of node "+name)
}

// Rebalance starts redistributing sealed segments according to the current placement, so that newly added nodes
// get their share. Use [Admin.ClusterStatus] to see when it is done and [Admin.CancelRebalance] to stop it.
func (a *Admin) Rebalance(ctx context.Context) error {
	return a.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_REBALANCE}, "rebalancing")
}

// CancelRebalance stops a rebalance and leaves sealed segments where they are.
func (a *Admin) CancelRebalance(ctx context.Context) error {
	return a.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_REBALANCE, Cancel: true}, "canceling a rebalance")
}

func (a *Admin) plan(ctx context.Context, req *quirev1.PlanRequest, doing string) error {
	return a.c.request(ctx, req, &quirev1.PlanResponse{}, doing)
}

func (a *Admin) clusterStatus(ctx context.Context) (*quirev1.ClusterStatusResponse, error) {
	m := new(quirev1.ClusterStatusResponse)
	return m, a.c.request(ctx, &quirev1.ClusterStatusRequest{}, m, "reading the cluster status")
}

// ClusterStatus returns the state of the nodes and the replication health of the topics.
func (a *Admin) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	m, err := a.clusterStatus(ctx)
	s := ClusterStatus{
		Cluster: m.Cluster, Led: m.Led, VotersWanted: int(m.VotersWanted),
		Topics: int(m.Topics), UnhealthyTopics: int(m.AilingTopics), AilingTopics: int(m.AilingTopics),
		Rebalancing: m.Rebalancing, Exposed: m.Exposed, Warnings: m.Warnings, Bucket: bucketStatusOf(m.Bucket),
	}
	for _, n := range m.Nodes {
		s.Nodes = append(s.Nodes, Node{
			Name: n.Name, Store: n.Store, Listen: n.Listen, HTTP: n.Http, Peer: n.Peer, Kafka: n.Kafka, KafkaExternal: n.KafkaExternal, Attributes: n.Attributes,
			Alive: n.Alive, Fault: n.Fault, Role: n.Role, DiskFull: n.DiskFull, Draining: n.Draining, Leads: int(n.Leads),
			Copies: int(n.Copies), CopyBytes: int64(n.CopyBytes), Missing: int(n.Missing), MissingBytes: int64(n.MissingBytes), Written: n.Written,
		})
	}
	for _, h := range m.Ailing {
		s.Unhealthy = append(s.Unhealthy, TopicHealth{
			Topic: h.Topic, Ranges: int(h.Ranges), Blocked: int(h.BlockedRanges), UnderReplicated: int(h.ThinRanges),
			Segments: int(h.Segments), UnderReplicatedSegments: int(h.ThinSegments),
			Copies: int(h.Copies), CopiesWanted: int(h.CopiesWanted),
			TooFewZones: int(h.NarrowRanges), Zones: int(h.Zones), ZonesWanted: int(h.ZonesWanted),
			Thin: int(h.ThinRanges), ThinSegments: int(h.ThinSegments), Narrow: int(h.NarrowRanges),
		})
	}
	for _, v := range m.Vnodes {
		s.Vnodes = append(s.Vnodes, vnodeOf(v))
	}
	for _, p := range m.Problems {
		s.Problems = append(s.Problems, Problem{p.Kind, p.Critical, p.Summary, p.Cause, p.Remedy, p.Node, p.Topic})
	}
	for _, u := range m.Usage {
		s.Usage = append(s.Usage, NodeUsage{
			Node: u.Node, DiskFreeBytes: u.DiskFreeBytes, DiskSizeBytes: u.DiskSizeBytes, Started: time.UnixMicro(u.StartedUs),
			AppendedRecords: u.AppendedRecords, AppendedBytes: u.AppendedBytes, FetchedRecords: u.FetchedRecords, FetchedBytes: u.FetchedBytes,
		})
	}
	s.Ailing = s.Unhealthy
	return s, err
}
