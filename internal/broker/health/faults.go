package health

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
)

// aliveFunc returns the test for live nodes in reports to operators. Liveness is broadcast by the leader, so without
// one it uses this broker's own connections. A node that is out of service knows that those are misleading.
func (rp *Reporter) aliveFunc(nodes []*catalog.Node, led bool) func(ident.StoreID) bool {
	if led || rp.cfg.Cluster == nil || rp.cfg.Members.Exclusion() != nil {
		return rp.cfg.Members.Alive
	}
	present := rp.cfg.Cluster.Present(nodes)
	return func(id ident.StoreID) bool { return slices.Contains(present, id) }
}

// faultOf returns the reason why a running node cannot do its work, or nil.
func (rp *Reporter) faultOf(s ident.StoreID) *liveness.Fault {
	if s == rp.cfg.Self {
		if f := rp.cfg.Members.Exclusion(); f != nil {
			return f
		}
		if rp.cfg.Store.CommitPending() >= membership.StalledCommit {
			return &liveness.Fault{Store: s, Kind: liveness.DiskStalled}
		}
	}
	if rp.cfg.Members.CutOff() {
		return nil // the last verdict is outdated
	}
	return rp.cfg.Members.Verdict().FaultOf(s)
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
