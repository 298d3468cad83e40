package liveness

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// ConfirmAfter is how long a symptom must last to count as a fault. It exceeds the time that a restarted node
	// needs to connect to all its peers.
	ConfirmAfter = 2 * time.Second
	// A node returns to service once it has been free of faults for minProbation. Each relapse doubles that time, up
	// to maxProbation, so that an intermittent fault does not move leaders back and forth.
	minProbation = 5 * time.Second
	maxProbation = 40 * time.Second
	// relapseWindow is how long after a fault a new one counts as a relapse.
	relapseWindow = 5 * time.Minute
	// maxStep limits the time that one call of Step accounts for. After a pause of the leader itself, all reports look
	// overdue although the next ones are waiting to be read.
	maxStep = 250 * time.Millisecond
)

// Detector turns observations into verdicts. Each term of a leader has its own.
type Detector struct {
	leader ident.StoreID
	// now is the total of the time steps.
	now time.Duration
	// since holds the time at which each current symptom appeared.
	since      map[symptom]time.Duration
	exclusions map[ident.StoreID]exclusion
}

// exclusion records the last time that a node was out of service.
type exclusion struct {
	fault Fault
	// lastSeen is the last time at which the fault was present.
	lastSeen, probation time.Duration
}

// NewDetector returns the detector of a new leader. The nodes that its predecessor's verdict excluded start on
// probation, which leaves time to confirm their faults again.
func NewDetector(leader ident.StoreID, previous Verdict) *Detector {
	d := &Detector{leader: leader, exclusions: map[ident.StoreID]exclusion{}}
	for _, f := range previous.Faults {
		if previous.Exclusion(f.Store) != nil {
			d.exclusions[f.Store] = exclusion{fault: f, probation: minProbation}
		}
	}
	return d
}

// Step advances the time and returns the verdict. nodes must list all members, including the leader, in a stable order.
func (d *Detector) Step(elapsed time.Duration, nodes []Observation) Verdict {
	d.now += min(elapsed, maxStep)
	up := running(nodes)
	for s, e := range d.exclusions {
		if !up[s] || d.now-e.lastSeen > relapseWindow {
			delete(d.exclusions, s)
		}
	}
	v := Verdict{Faults: d.diagnose(nodes, up)}
	for _, n := range nodes {
		if n.Heard {
			v.Live = append(v.Live, n.Store)
		}
	}
	majority := len(nodes)/2 + 1
	d.excludeFaulty(&v, majority)
	for _, n := range nodes {
		if d.onProbation(n.Store) && v.FaultOf(n.Store) == nil && (!n.Heard || len(v.Live) > majority) {
			v.Live = slices.DeleteFunc(v.Live, func(s ident.StoreID) bool { return s == n.Store })
			v.Faults = append(v.Faults, d.exclusions[n.Store].fault)
		}
	}
	return v
}

// excludeFaulty takes the faulty nodes out of service if a majority remains. If none would, as when all disks are
// overloaded, moving leaders cannot help.
func (d *Detector) excludeFaulty(v *Verdict, majority int) {
	healthy := slices.DeleteFunc(slices.Clone(v.Live), func(s ident.StoreID) bool { return v.FaultOf(s) != nil })
	if len(healthy) < majority {
		return
	}
	v.Live = healthy
	for _, f := range v.Faults {
		probation := d.exclusions[f.Store].probation
		if !d.onProbation(f.Store) {
			probation = backoff.Policy{Min: minProbation, Max: maxProbation}.Next(probation)
		}
		d.exclusions[f.Store] = exclusion{fault: f, lastSeen: d.now, probation: probation}
	}
}

func (d *Detector) onProbation(s ident.StoreID) bool {
	e, ok := d.exclusions[s]
	return ok && d.now-e.lastSeen < e.probation
}
