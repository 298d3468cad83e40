package client

import (
	"context"

	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// ClusterStatus is how a cluster is, as the broker sees it that was asked.
type ClusterStatus struct {
	// Cluster is its identity. It is empty for a broker that is alone, which has no
	// Nodes.
	Cluster string
	Nodes   []Node
	// Led: the nodes have a leader, so that topics can be created and changed.
	Led bool
	// VotersWanted is how many nodes should vote on such changes.
	VotersWanted int
	// Topics counts all of them, internal ones too, UnhealthyTopics those that lack
	// something. Unhealthy has the worst 1,000 of these.
	Topics, UnhealthyTopics int
	Unhealthy               []TopicHealth
	// Rebalancing: sealed segments are moved to where new ones would be.
	Rebalancing bool
	// Exposed are the nodes that others reach without TLS and without a login.
	Exposed []string
	// Vnodes are the shards of the catalog, by number.
	Vnodes []Vnode
	// Warnings describe conditions that need an operator before they cause a failure.
	Warnings []string

	// Deprecated: AilingTopics is UnhealthyTopics, and Ailing is Unhealthy.
	AilingTopics int
	Ailing       []TopicHealth
}

// Node is one node of a cluster. Addresses are host:port, and empty if there is none.
type Node struct {
	Name string
	// Store is the identity of its data directory.
	Store              string
	Listen, HTTP, Peer string
	Attributes         map[string]string
	Alive              bool
	// Role is leader, voter, learner, or none for one that is not a member yet.
	Role string
	// DiskFull: its disk has no room for appends.
	DiskFull bool
	// Draining: it gives away what it leads and holds.
	Draining bool
	// Leads counts the ranges that it leads, Copies the pieces of logs that it is to hold, and Missing those of
	// them that it has yet to copy.
	Leads, Copies, Missing  int
	CopyBytes, MissingBytes int64
	// Written is how far its data directory has written: of two copies the one with more is newer.
	Written uint64
}

// TopicHealth counts what a topic lacks.
type TopicHealth struct {
	Topic string
	// Ranges take records, but for the Blocked ones, too few of whose replicas are alive.
	// UnderReplicated ones have fewer live replicas than the topic is to have.
	Ranges, Blocked, UnderReplicated int
	// Segments are sealed; UnderReplicatedSegments have fewer live replicas as well.
	Segments, UnderReplicatedSegments int
	// Copies is the fewest replicas that any of them has, CopiesWanted how many are to be.
	Copies, CopiesWanted int
	// TooFewZones counts the ranges with live replicas in fewer zones than the topic's spread-min
	// asks for, ZonesWanted. Zones is the fewest that any has; both are 0 if it asks for none.
	TooFewZones, Zones, ZonesWanted int

	// Deprecated: Thin is UnderReplicated, ThinSegments UnderReplicatedSegments, and Narrow TooFewZones.
	Thin, ThinSegments, Narrow int
}

// RemoveNode gives up a node that is dead and will not come back, or was drained. Its replicas are made on other
// nodes. It is refused with node_needed while the node is alive and not drained, or has what no other node has.
func (c *Client) RemoveNode(ctx context.Context, name string) error {
	return c.removeNode(ctx, &quirev1.RemoveNodeRequest{Name: name})
}

// RemoveNodeAndLose gives up a dead node whatever it has. What no other node has is lost, acknowledged or not, and
// readers are told so; topics that had no majority without it take records again.
func (c *Client) RemoveNodeAndLose(ctx context.Context, name string) error {
	return c.removeNode(ctx, &quirev1.RemoveNodeRequest{Name: name, AcceptLoss: true})
}

func (c *Client) removeNode(ctx context.Context, req *quirev1.RemoveNodeRequest) error {
	var resp quirev1.RemoveNodeResponse
	_, err := c.do(ctx, call{
		typ:   wire.TypeRemoveNodeRequest,
		req:   req,
		want:  wire.TypeRemoveNodeResponse,
		resp:  &resp,
		level: 2,
		again: always,
		doing: "removing node " + req.Name,
	})
	return err
}

// DrainNode has a node give away what it leads and holds, so that it can be removed. ClusterStatus says how far it
// is; CancelDrain ends it.
func (c *Client) DrainNode(ctx context.Context, name string) error {
	return c.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: name}, "draining node "+name)
}

// CancelDrain has a node stay. What has moved so far does not move back.
func (c *Client) CancelDrain(ctx context.Context, name string) error {
	return c.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: name, Cancel: true}, "keeping node "+name)
}

// Rebalance has all sealed segments moved to where new ones would be, so that nodes which joined get their share.
// ClusterStatus says when it is done; CancelRebalance ends it.
func (c *Client) Rebalance(ctx context.Context) error {
	return c.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_REBALANCE}, "rebalancing")
}

// CancelRebalance has sealed segments stay where they are now.
func (c *Client) CancelRebalance(ctx context.Context) error {
	return c.plan(ctx, &quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_REBALANCE, Cancel: true}, "ending a rebalance")
}

func (c *Client) plan(ctx context.Context, req *quirev1.PlanRequest, doing string) error {
	var resp quirev1.PlanResponse
	_, err := c.do(ctx, call{
		typ: wire.TypePlanRequest, req: req, want: wire.TypePlanResponse, resp: &resp, level: 2, again: always, doing: doing,
	})
	return err
}

// ClusterStatus asks how the nodes are, and the copies of all topics.
func (c *Client) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	var m quirev1.ClusterStatusResponse
	_, err := c.do(ctx, call{
		typ:   wire.TypeClusterStatusRequest,
		req:   &quirev1.ClusterStatusRequest{},
		want:  wire.TypeClusterStatusResponse,
		resp:  &m,
		again: always,
		doing: "asking for the status of the cluster",
	})
	s := ClusterStatus{
		Cluster: m.Cluster, Led: m.Led, VotersWanted: int(m.VotersWanted),
		Topics: int(m.Topics), UnhealthyTopics: int(m.AilingTopics), AilingTopics: int(m.AilingTopics),
		Rebalancing: m.Rebalancing, Exposed: m.Exposed, Warnings: m.Warnings,
	}
	for _, n := range m.Nodes {
		s.Nodes = append(s.Nodes, Node{
			Name: n.Name, Store: n.Store, Listen: n.Listen, HTTP: n.Http, Peer: n.Peer, Attributes: n.Attributes,
			Alive: n.Alive, Role: n.Role, DiskFull: n.DiskFull, Draining: n.Draining, Leads: int(n.Leads),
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
	s.Ailing = s.Unhealthy
	return s, err
}
