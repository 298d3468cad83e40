package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxKafkaID is the highest ID of a node. It keeps IDs readable, and collisions rare.
const maxKafkaID = 999_999

// kafkaSessionTimeout is how long metadata still lists a dead node, as Kafka does by default (broker.session.timeout.ms). librdkafka
// needs that time to find a group's next coordinator: if the old one vanishes first, send_offsets_to_transaction hangs.
const kafkaSessionTimeout = 9 * time.Second

// KafkaNode is a node as Kafka clients see it.
type KafkaNode struct {
	ID int32
	// Address is empty on a single-node broker, which is not registered in the catalog.
	Address, Zone string
}

// KafkaPartition lists the nodes of a partition by their IDs.
type KafkaPartition struct {
	// Leader is the node to which clients should send their requests. It is always listed in KafkaCluster.Nodes.
	Leader int32
	// Epoch does not change with Leader; see catalog.KafkaEpoch.
	Epoch int32
	// Replicas holds the replicas of the open segment, and InSync those among them that are alive.
	Replicas, InSync []int32
}

// KafkaCluster is a snapshot of the cluster as Kafka clients see it.
type KafkaCluster struct {
	// Cluster is the cluster ID. It is empty on a single-node broker.
	Cluster string
	Self    int32
	// Nodes holds this node and the live ones that have the listener, sorted by ID.
	Nodes []KafkaNode
	// Departing holds the nodes that have just died. Metadata lists them, but they lead and coordinate nothing.
	Departing []KafkaNode

	ro *Roster
	// ids has all nodes that are not lost.
	ids map[ident.StoreID]int32
	// leaders holds the stores of the Nodes that may be named as a partition's leader or a group's coordinator. It is never empty.
	leaders []ident.StoreID
}

// KafkaCluster returns the nodes in this broker's copy of the catalog, as the clients of one listener see them. A node has the
// same ID on both listeners.
func (ro *Roster) KafkaCluster(l catalog.KafkaListener) *KafkaCluster {
	self := ro.cfg.Self
	c := &KafkaCluster{ro: ro, Self: 1, ids: map[ident.StoreID]int32{self: 1}, leaders: []ident.StoreID{self}}
	var nodes []*catalog.Node
	if ro.cfg.Cluster != nil {
		brokers, _ := ro.Brokers()
		c.Cluster, nodes = brokers.Cluster, ro.cfg.Control.Nodes()
	}
	if !slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return n.Store == self && !n.Lost }) {
		c.Nodes = []KafkaNode{{ID: c.Self}}
		return c
	}
	c.ids = kafkaIDs(nodes)
	c.Self, c.leaders = c.ids[self], nil
	for _, n := range nodes {
		node, listens := KafkaNode{c.ids[n.Store], n.Kafka(l), n.Attrs["zone"]}, !n.Lost && n.Kafka(l) != ""
		if n.Store == self || listens && ro.cfg.Members.Alive(n.Store) {
			c.Nodes, c.leaders = append(c.Nodes, node), append(c.leaders, n.Store)
		} else if listens && ro.cfg.Members.DiedWithin(n.Store, kafkaSessionTimeout) {
			c.Departing = append(c.Departing, node)
		}
	}
	slices.SortFunc(c.Nodes, func(a, b KafkaNode) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(c.leaders, func(a, b ident.StoreID) int { return cmp.Compare(c.ids[a], c.ids[b]) })
	// A client requests metadata as soon as its leader's connection breaks, which is before that node counts as dead. If the
	// response names that node again, franz-go waits five seconds before it retries, or drops its partitions if the node was its
	// coordinator. A node that has lost most of its peers may be the one at fault, and must not attract the clients.
	disconnected := func(s ident.StoreID) bool { return s != self && !ro.cfg.Cluster.Connected(s) }
	if connected := slices.DeleteFunc(slices.Clone(c.leaders), disconnected); 2*len(connected) > len(c.leaders) {
		c.leaders = connected
	}
	// A degraded node fails requests. If it named itself as the leader, a client could keep returning to it.
	if len(c.leaders) > 1 && ro.cfg.Members.Degraded() {
		c.leaders = slices.DeleteFunc(c.leaders, func(s ident.StoreID) bool { return s == self })
	}
	return c
}

// kafkaIDs numbers the nodes that are not lost. An ID is a hash of the node's name, so every node computes the same one, and it
// survives restarts, restores and the replacement of a disk. Of two nodes with the same hash, the one that joined later takes
// the next free number.
func kafkaIDs(nodes []*catalog.Node) map[ident.StoreID]int32 {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *catalog.Node) bool { return n.Lost })
	slices.SortFunc(nodes, func(a, b *catalog.Node) int {
		return cmp.Or(cmp.Compare(a.Joined, b.Joined), cmp.Compare(a.Name, b.Name))
	})
	ids, taken := make(map[ident.StoreID]int32, len(nodes)), make(map[int32]bool, len(nodes))
	for _, n := range nodes {
		id := int32(xxh3.HashString(n.Name)%maxKafkaID) + 1
		for taken[id] {
			id = id%maxKafkaID + 1
		}
		ids[n.Store], taken[id] = id, true
	}
	return ids
}

// Partition returns the nodes of a range. It always names a leader, because a failover starts only when a request arrives. Any
// node can serve any partition, so a replica or another node stands in for a leader that is disconnected or lacks the listener.
func (c *KafkaCluster) Partition(r *catalog.Range) (p KafkaPartition) {
	members := c.ro.cfg.Members
	p.Epoch = r.KafkaEpoch()
	p.Leader = c.ids[c.leaders[uint64(r.ID)%uint64(len(c.leaders))]]
	candidates := append([]ident.StoreID{members.LeaderOf(r)}, r.Open.Replicas...)
	if i := slices.IndexFunc(candidates, func(s ident.StoreID) bool { return slices.Contains(c.leaders, s) }); i >= 0 {
		p.Leader = c.ids[candidates[i]]
	}
	for _, s := range r.Open.Replicas {
		if id, ok := c.ids[s]; ok {
			if p.Replicas = append(p.Replicas, id); members.Alive(s) {
				p.InSync = append(p.InSync, id)
			}
		}
	}
	return p
}

// Coordinator returns the node to which the clients of a group are sent. Any node would do, since it forwards their requests.
func (c *KafkaCluster) Coordinator(group string) KafkaNode {
	disconnected := func(n KafkaNode) bool {
		return !slices.ContainsFunc(c.leaders, func(s ident.StoreID) bool { return c.ids[s] == n.ID })
	}
	return nodeForGroup(group, slices.DeleteFunc(slices.Clone(c.Nodes), disconnected))
}

// ListsGroup reports whether this is the one node that lists a group. It ignores broken connections, on which the nodes disagree.
func (c *KafkaCluster) ListsGroup(group string) bool {
	return nodeForGroup(group, c.Nodes).ID == c.Self
}

// nodeForGroup picks a node by rendezvous hashing, which spreads the groups. When a node joins or leaves, only its groups move.
func nodeForGroup(group string, nodes []KafkaNode) KafkaNode {
	weight := func(n KafkaNode) uint64 { return xxh3.HashStringSeed(group, uint64(n.ID)) }
	return slices.MaxFunc(nodes, func(a, b KafkaNode) int { return cmp.Compare(weight(a), weight(b)) })
}
