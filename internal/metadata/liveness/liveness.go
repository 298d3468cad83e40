// Package liveness decides which nodes of a cluster can do their work.
//
// A node that still sends heartbeats may be useless all the same: its disk may hang, or it may be unable to talk to
// some of its peers. Each node therefore reports what it observes, and the leader of the control plane passes these
// reports to a [Detector]. The detector takes faulty nodes out of service, until the live nodes all have working disks
// and can all reach each other. The rest of the broker treats a node that is out of service like a dead one.
//
// A verdict affects only availability. Quorums and epochs keep the data safe if it is wrong.
package liveness

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Links lists the failed connections of one node. Each pair of nodes needs a connection in both directions.
type Links struct {
	// Outbound holds the nodes that it cannot connect to, and Inbound those that cannot connect to it.
	Outbound, Inbound []ident.StoreID
}

// Report is a node's own account of its health.
type Report struct {
	DiskStalled bool
	Failed      Links
}

// Observation is the leader's knowledge of one node.
type Observation struct {
	Store ident.StoreID
	// Heard is set if the leader has recently received anything from the node.
	Heard bool
	// Report is nil if the node's report is overdue.
	Report *Report
}

// Kind is the cause of a fault. Its values appear in the cluster status and in metrics.
type Kind string

// The kinds of fault.
const (
	// DiskStalled means that a write to the node's disk does not complete.
	DiskStalled Kind = "disk_stalled"
	// LinkFailed means that the node lacks a connection to or from another running node.
	LinkFailed Kind = "link_failed"
	// Unresponsive means that the node keeps its connections open, but sends no reports.
	Unresponsive Kind = "node_unresponsive"
)

// Fault is the reason why a running node cannot do its work.
type Fault struct {
	Store ident.StoreID
	Kind  Kind
	// Failed is set for LinkFailed.
	Failed Links
}

// Verdict is the leader's decision about all nodes. A node in neither list is down.
type Verdict struct {
	// Live holds the nodes that are in service.
	Live []ident.StoreID
	// Faults has at most one entry for each node. A faulty node stays live if the others would not be a majority.
	Faults []Fault
}

// FaultOf returns the fault of a node, or nil.
func (v Verdict) FaultOf(s ident.StoreID) *Fault {
	if i := slices.IndexFunc(v.Faults, func(f Fault) bool { return f.Store == s }); i >= 0 {
		return &v.Faults[i]
	}
	return nil
}

// Exclusion returns the fault for which a node is out of service, or nil if the node is live or down.
func (v Verdict) Exclusion(s ident.StoreID) *Fault {
	if f := v.FaultOf(s); f != nil && !slices.Contains(v.Live, s) {
		return f
	}
	return nil
}

// Excluded returns the nodes that are out of service.
func (v Verdict) Excluded() (stores []ident.StoreID) {
	for _, f := range v.Faults {
		if v.Exclusion(f.Store) != nil {
			stores = append(stores, f.Store)
		}
	}
	return stores
}
