package node

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
)

// CheckInService returns an unavailable error with the cause if the cluster has taken this node out of service.
func (b *Broker) CheckInService() error { return b.cluster.CheckInService() }

// Degraded reports whether clients should prefer another node; see membership.Members.Degraded.
func (b *Broker) Degraded() bool { return b.members.Degraded() }

// CancelIfDegraded bounds work on a degraded node; see membership.Members.CancelIfDegraded.
func (b *Broker) CancelIfDegraded(ctx context.Context) (context.Context, context.CancelFunc) {
	return b.members.CancelIfDegraded(ctx)
}

// aliveFunc returns the test for live nodes in reports to operators. Liveness is broadcast by the leader, so without
// one it uses this broker's own connections. A node that is out of service knows that those are misleading.
func (b *Broker) aliveFunc(nodes []*catalog.Node, led bool) func(ident.StoreID) bool {
	if led || b.cluster == nil || b.members.Exclusion() != nil {
		return b.members.Alive
	}
	present := b.cluster.Present(nodes)
	return func(id ident.StoreID) bool { return slices.Contains(present, id) }
}

// faultOf returns the reason why a running node cannot do its work, or nil.
func (b *Broker) faultOf(s ident.StoreID) *liveness.Fault {
	if s == b.owner.Store {
		if f := b.members.Exclusion(); f != nil {
			return f
		}
		if b.store.CommitPending() >= membership.StalledCommit {
			return &liveness.Fault{Store: s, Kind: liveness.DiskStalled}
		}
	}
	if b.members.CutOff() {
		return nil // the last verdict is outdated
	}
	return b.members.Verdict().FaultOf(s)
}

// faultProblems returns a problem for each node that is running but cannot do its work.
func (s *ClusterStatus) faultProblems() (all []*problem) {
	if s.Cluster == "" && s.ownFault != nil {
		return []*problem{{
			Kind: string(s.ownFault.Kind), Critical: true, Summary: "the broker cannot write",
			Cause: membership.Explain(nil, s.ownFault), Remedy: faultRemedy(s.ownFault.Kind),
		}}
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Fault == "" {
			continue
		}
		p := &problem{
			Kind: string(n.Fault), Node: n.Name, Summary: "node " + n.Name + " is out of service", Cause: n.faultCause,
			Remedy: faultRemedy(n.Fault) + "; the node returns to service automatically",
		}
		if n.Alive {
			p.Critical, p.Summary, p.Remedy = true, "node "+n.Name+" is faulty, and no other node has taken over", faultRemedy(n.Fault)
		}
		all = append(all, p)
	}
	return all
}

func faultRemedy(k liveness.Kind) string {
	switch k {
	case liveness.DiskStalled:
		return "check the disk, its I/O limits and the kernel log"
	case liveness.LinkFailed:
		return "check the routes, firewall rules and name resolution between these nodes' peer addresses"
	}
	return "check the node's load and file system, or restart it"
}
