package liveness

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// symptom is a sign of a fault that may yet prove transient. For LinkFailed, node cannot connect to peer.
type symptom struct {
	kind       Kind
	node, peer ident.StoreID
}

func (s symptom) involves(store ident.StoreID) bool { return s.node == store || s.peer == store }

// running returns the nodes that are in contact with the leader, or with any node that reports to it.
func running(nodes []Observation) map[ident.StoreID]bool {
	connections, failed := 0, map[ident.StoreID]int{}
	for _, n := range nodes {
		if n.Heard && n.Report != nil {
			connections += 2
			for _, s := range slices.Concat(n.Report.Failed.Outbound, n.Report.Failed.Inbound) {
				failed[s]++
			}
		}
	}
	up := make(map[ident.StoreID]bool, len(nodes))
	for _, n := range nodes {
		up[n.Store] = n.Heard || failed[n.Store] < connections
	}
	return up
}

// observe returns the current symptoms of the running nodes, each once, and records when they appeared.
func (d *Detector) observe(nodes []Observation, up map[ident.StoreID]bool) (symptoms []symptom) {
	before := d.since
	d.since = map[symptom]time.Duration{}
	add := func(s symptom) {
		if _, duplicate := d.since[s]; duplicate || s.kind == LinkFailed && (!up[s.node] || !up[s.peer]) {
			return
		}
		since, known := before[s]
		if !known {
			since = d.now
		}
		d.since[s], symptoms = since, append(symptoms, s)
	}
	for _, n := range nodes {
		if n.Report == nil {
			continue
		}
		if n.Report.DiskStalled {
			add(symptom{kind: DiskStalled, node: n.Store})
		}
		for _, to := range n.Report.Failed.Outbound {
			add(symptom{LinkFailed, n.Store, to})
		}
		for _, from := range n.Report.Failed.Inbound {
			add(symptom{LinkFailed, from, n.Store})
		}
	}
	for _, n := range nodes {
		if _, cannotReport := d.since[symptom{LinkFailed, n.Store, d.leader}]; n.Heard && n.Report == nil && !cannotReport {
			add(symptom{kind: Unresponsive, node: n.Store})
		}
	}
	return symptoms
}

func (d *Detector) confirmed(s symptom) bool { return d.now-d.since[s] >= ConfirmAfter }

// diagnose returns faults that explain all confirmed symptoms. Links come last, because a stuck node may also fail to
// serve its connections.
func (d *Detector) diagnose(nodes []Observation, up map[ident.StoreID]bool) (faults []Fault) {
	symptoms := d.observe(nodes, up)
	for {
		var f Fault
		if i := slices.IndexFunc(symptoms, func(s symptom) bool { return s.kind != LinkFailed && d.confirmed(s) }); i >= 0 {
			f = Fault{Store: symptoms[i].node, Kind: symptoms[i].kind}
		} else if i := slices.IndexFunc(symptoms, d.confirmed); i >= 0 {
			f = d.blame(symptoms[i], symptoms, nodes)
		} else {
			return faults
		}
		faults = append(faults, f)
		symptoms = slices.DeleteFunc(symptoms, func(s symptom) bool { return s.involves(f.Store) })
	}
}

// blame chooses the end of a failed link that goes out of service. It counts unconfirmed symptoms too, since the links
// of one node do not all time out at the same moment.
func (d *Detector) blame(link symptom, symptoms []symptom, nodes []Observation) Fault {
	dialer, listener := linkFault(link.node, symptoms), linkFault(link.peer, symptoms)
	// The criteria, most important first.
	suspicion := func(f Fault) []int {
		unheard := slices.ContainsFunc(nodes, func(n Observation) bool { return n.Store == f.Store && !n.Heard })
		return []int{count(unheard), len(f.Failed.Outbound) + len(f.Failed.Inbound), count(f.Store != d.leader), count(d.onProbation(f.Store))}
	}
	if slices.Compare(suspicion(listener), suspicion(dialer)) > 0 {
		return listener
	}
	return dialer
}

// linkFault returns a fault that lists all failed links of a node.
func linkFault(store ident.StoreID, symptoms []symptom) Fault {
	f := Fault{Store: store, Kind: LinkFailed}
	for _, s := range symptoms {
		switch {
		case s.kind != LinkFailed:
		case s.node == store:
			f.Failed.Outbound = append(f.Failed.Outbound, s.peer)
		case s.peer == store:
			f.Failed.Inbound = append(f.Failed.Inbound, s.node)
		}
	}
	return f
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}
