package health

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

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
	// Kafka and KafkaExternal are the advertised addresses of the Kafka listeners.
	Kafka, KafkaExternal string
	Attributes           map[string]string
	Alive                bool
	Role                 Role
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
func (rp *Reporter) role(store ident.StoreID, led bool) Role {
	leader, _ := rp.cfg.Control.Root().Leader()
	return roleIn(rp.cfg.Control.Root().Membership(), store, led && leader == store)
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
