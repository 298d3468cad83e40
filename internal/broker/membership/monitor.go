package membership

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/status"
)

const (
	// presenceInterval is how often the leader repeats an unchanged verdict.
	presenceInterval = 300 * time.Millisecond
	// deadAfter is how long a node may be silent before the leader considers it dead.
	deadAfter = time.Second
	// reportLifetime is how long the health information in a lease renewal stays valid.
	reportLifetime = 5 * renewEvery
	// overdueCommit is the age at which a node reports its pending group commit. The leader waits for
	// liveness.ConfirmAfter before it acts.
	overdueCommit = time.Second
	// StalledCommit is the age of a pending group commit at which a disk counts as stalled.
	StalledCommit = overdueCommit + liveness.ConfirmAfter
	// degradedInterval is how often a degraded node tries to hand over its Raft groups, cancels old work, and has its
	// waiting readers check their leaders.
	degradedInterval = time.Second
)

// monitor drives failure detection. On the leader of the control plane it runs the liveness.Detector and broadcasts
// the verdicts. On every node it acts on them.
type monitor struct {
	c *Cluster

	mu      sync.Mutex
	reports map[ident.StoreID]received[liveness.Report]
	// relayed is this node's exclusion, as passed on by a peer.
	relayed received[liveness.Fault]

	// The remaining fields belong to the goroutine that calls tick. detector is nil unless this node leads.
	detector                         *liveness.Detector
	lastStep, lastSent, lastDegraded time.Time
	// handled is the verdict at the last tick, and leading whether this node led then.
	handled liveness.Verdict
	leading bool
}

// received is a value from a lease renewal.
type received[T any] struct {
	value *T
	at    time.Time
}

// current returns the value, or nil if it is too old.
func (r received[T]) current() *T {
	if time.Since(r.at) > reportLifetime {
		return nil
	}
	return r.value
}

// examine returns this node's report on itself.
func (m *monitor) examine(nodes []*catalog.Node) (r liveness.Report) {
	r.DiskStalled = m.c.Store.CommitPending() >= overdueCommit
	for _, n := range nodes {
		if n.Lost || n.Store == m.c.Owner.Store {
			continue
		}
		outbound, inbound := m.c.mesh.Links(n.Store)
		if !outbound {
			r.Failed.Outbound = append(r.Failed.Outbound, n.Store)
		}
		if !inbound {
			r.Failed.Inbound = append(r.Failed.Inbound, n.Store)
		}
	}
	return r
}

// verdictToRelay returns the leader's verdict if it is current, and an empty one otherwise.
func (m *monitor) verdictToRelay() liveness.Verdict {
	if m.c.Members.verdictAge() > reportLifetime {
		return liveness.Verdict{}
	}
	return m.c.Members.Verdict()
}

// record stores a node's report. exclusion, if not nil, is the fault for which that node considers this one out of
// service.
func (m *monitor) record(from ident.StoreID, r liveness.Report, exclusion *liveness.Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.reports[from] = received[liveness.Report]{&r, now}
	if exclusion != nil {
		m.relayed = received[liveness.Fault]{exclusion, now}
	}
}

// forget drops the report of a node that has left the catalog.
func (m *monitor) forget(s ident.StoreID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.reports, s)
}

// tick runs one round of failure detection. It never waits for the disk or the network.
func (m *monitor) tick(leading bool) {
	if m.leading != leading {
		m.leading = leading
		m.c.Log.Info("leadership of the control plane changed", "leader_is_this_node", leading)
	}
	if leading {
		m.decide()
	} else {
		m.detector = nil
	}
	m.handleVerdict()
	m.updateStanding()
}

// decide computes a verdict, and broadcasts it if it is new or due to be repeated.
func (m *monitor) decide() {
	c, nodes := m.c, m.c.Nodes()
	if m.detector == nil {
		m.detector = liveness.NewDetector(c.Owner.Store, c.Members.Verdict())
	}
	v := m.detector.Step(time.Since(m.lastStep), m.observe(nodes))
	m.lastStep = time.Now()
	if !c.Members.SetVerdict(v) && time.Since(m.lastSent) < presenceInterval {
		return
	}
	m.lastSent = time.Now()
	presence := verdictToPB(v)
	for _, n := range nodes {
		if n.Store != c.Owner.Store {
			c.notify(n.Store, rpc.TypePresence, presence)
		}
	}
}

func (m *monitor) observe(nodes []*catalog.Node) (all []liveness.Observation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range nodes {
		if !n.Lost {
			all = append(all, liveness.Observation{Store: n.Store, Heard: m.c.hears(n.Store), Report: m.reports[n.Store].current()})
		}
	}
	return all
}

var errPeerExcluded = status.New(status.Unavailable, "it was taken out of service")

// handleVerdict logs the other nodes that have left or returned to service. It fails the pending calls to those that
// have left, because their connections may stay open although no response is coming.
func (m *monitor) handleVerdict() {
	c, before := m.c, m.handled
	m.handled = c.Members.Verdict()
	for _, f := range m.handled.Faults {
		if f.Store != c.Owner.Store && m.handled.Exclusion(f.Store) != nil && before.Exclusion(f.Store) == nil {
			c.Log.Warn("peer is out of service", "peer", describeNode(c.Nodes(), f.Store), "cause", Explain(c.Nodes(), &f))
			c.mesh.Reconnect(f.Store, errPeerExcluded)
		}
	}
	for _, f := range before.Faults {
		if f.Store != c.Owner.Store && before.Exclusion(f.Store) != nil && c.Members.Alive(f.Store) && m.handled.FaultOf(f.Store) == nil {
			c.Log.Info("peer is back in service", "peer", describeNode(c.Nodes(), f.Store))
		}
	}
}

// updateStanding publishes whether this node is out of service or degraded. A degraded node gives up its Raft groups,
// since Raft keeps a leader for as long as a majority receives its heartbeats. It skips the nodes that are out of service:
// they would hand the groups back, and each new leader restarts their probation.
func (m *monitor) updateStanding() {
	c, exclusion := m.c, m.ownExclusion()
	switch changed := c.Members.setExclusion(exclusion); {
	case changed && exclusion != nil:
		c.Log.Warn("this node is out of service", "cause", Explain(c.Nodes(), exclusion))
	case changed:
		c.Log.Info("this node is no longer out of service")
	}
	degraded := exclusion != nil || c.Members.verdictAge() > CutOffAfter
	if c.Members.degraded.Swap(degraded) != degraded {
		c.changed()
	}
	if degraded && time.Since(m.lastDegraded) >= degradedInterval {
		m.lastDegraded = time.Now()
		c.Members.work.advance()
		c.control.Yield(m.handled.Excluded()...)
		c.WakeReaders()
	}
}

// ownExclusion returns the fault for which this node is out of service, or nil. The fault itself may keep the leader's
// verdict from arriving.
func (m *monitor) ownExclusion() *liveness.Fault {
	c := m.c
	if c.Members.verdictAge() <= CutOffAfter {
		return m.handled.Exclusion(c.Owner.Store)
	}
	if c.Store.CommitPending() >= StalledCommit {
		return &liveness.Fault{Store: c.Owner.Store, Kind: liveness.DiskStalled}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if last := c.Members.Exclusion(); m.relayed.current() == nil && last != nil && last.Kind == liveness.LinkFailed {
		return last // losing the remaining links is no recovery
	}
	return m.relayed.current()
}
