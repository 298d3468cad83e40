package membership

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Members is this node's view of which nodes are alive, as broadcast by the leader of the control plane. Until
// the first broadcast, all nodes are considered alive.
type Members struct {
	self      ident.StoreID
	placeLike PlaceLikeFunc

	mu        sync.RWMutex
	verdict   liveness.Verdict
	live      map[ident.StoreID]bool // indexes verdict.Live; nil until the first verdict
	updatedAt time.Time              // time of the last verdict, or of the start
	// diedAt holds when a verdict last took a store out of live.
	diedAt map[ident.StoreID]time.Time
	// exclusion and degraded are returned by the methods of the same names.
	exclusion atomic.Pointer[liveness.Fault]
	degraded  atomic.Bool
	// work advances periodically while the node is degraded.
	work generations
	// alone is set for a standalone broker, for which no other node is ever alive.
	alone bool
	// generation counts the changes to the live set and to the catalog's node list.
	generation atomic.Uint64
	// connections counts the connections to other nodes that have been established.
	connections atomic.Uint64
	full        fullDisks
	keyMemory   lowKeyMemory
	loads       loads
	lifecycle   lifecycle
	// level is the cluster's feature level, or 0 until it is read from the catalog.
	level atomic.Int32
}

// NewMembers returns the membership view of store self. alone is true for a standalone broker. placeLike may be nil.
func NewMembers(self ident.StoreID, alone bool, placeLike PlaceLikeFunc) *Members {
	m := &Members{self: self, alone: alone, placeLike: placeLike, updatedAt: time.Now(), diedAt: map[ident.StoreID]time.Time{}}
	if m.lifecycle.caughtUp = make(chan struct{}); alone {
		close(m.lifecycle.caughtUp)
	}
	return m
}

// Generation returns a counter that changes whenever the set of live nodes or the catalog's node list changes.
func (m *Members) Generation() uint64 { return m.generation.Load() }

// Reachability returns a counter that changes with Generation, and also whenever a connection to a node is established.
// That covers a network failure between two nodes, during which both are considered alive.
func (m *Members) Reachability() uint64 { return m.generation.Load() + m.connections.Load() }

// Level returns the feature level that all nodes support. Data that needs a higher level must be neither stored
// nor sent. A standalone broker has the newest level.
func (m *Members) Level() feature.Level {
	if m.alone {
		return feature.Latest
	}
	return max(feature.Level(m.level.Load()), feature.Floor)
}

// Alive reports whether a store's node is running and in service.
func (m *Members) Alive(s ident.StoreID) bool {
	if s == m.self {
		return m.Exclusion() == nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	return !m.alone && (m.live == nil || m.live[s])
}

// DiedWithin reports whether this node has seen another one stop being alive during the last d.
func (m *Members) DiedWithin(s ident.StoreID, d time.Duration) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return time.Since(m.diedAt[s]) < d
}

// Running reports whether a store's node is running, even if it is out of service.
func (m *Members) Running(s ident.StoreID) bool {
	return s == m.self || m.Alive(s) || m.Verdict().FaultOf(s) != nil
}

// MayLead reports whether a store may lead a range. A node that is out of service may do so if the range has no live
// replica, as with a replica count of 1, because it can often still serve some clients.
func (m *Members) MayLead(cr *catalog.Range, s ident.StoreID) bool {
	return m.Alive(s) || m.Running(s) && cr.Open != nil && !slices.ContainsFunc(cr.Open.Replicas, m.Alive)
}

// LeaderOf returns the store that leads a range or should take it over, or zero if there is none.
func (m *Members) LeaderOf(cr *catalog.Range) ident.StoreID {
	return leader.StoreFor(cr, func(s ident.StoreID) bool { return m.MayLead(cr, s) })
}

// Exclusion returns the fault for which this node is out of service, or nil.
func (m *Members) Exclusion() *liveness.Fault { return m.exclusion.Load() }

// setExclusion reports whether this node has thereby left or returned to service.
func (m *Members) setExclusion(f *liveness.Fault) (changed bool) {
	if changed = (m.exclusion.Swap(f) == nil) != (f == nil); changed {
		m.generation.Add(1)
	}
	return changed
}

// Degraded reports whether this node is out of service, or has no contact with a leader of the control plane. Its
// catalog may then be stale. It serves what it still can, but fails requests early so that clients try another node.
func (m *Members) Degraded() bool { return m.degraded.Load() }

// CutOffAfter is how long a broker may go without contact to the control plane's leader before it reports
// itself as partitioned, so that clients can try another broker.
const CutOffAfter = 3 * time.Second

// CutOff reports whether the last liveness update is older than CutOffAfter.
func (m *Members) CutOff() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return !m.alone && m.live != nil && time.Since(m.updatedAt) > CutOffAfter
}

// SetVerdict stores the leader's verdict, and reports whether the set of live stores has changed.
func (m *Members) SetVerdict(v liveness.Verdict) bool {
	now := make(map[ident.StoreID]bool, len(v.Live))
	for _, s := range v.Live {
		now[s] = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.verdict, m.updatedAt = v, time.Now()
	for s := range m.live {
		if !now[s] {
			m.diedAt[s] = m.updatedAt
		}
	}
	same := len(now) == len(m.live)
	for s := range now {
		same = same && m.live[s]
	}
	if m.live = now; !same {
		m.generation.Add(1)
	}
	return !same
}

// Verdict returns the leader's last verdict, which the caller must not modify.
func (m *Members) Verdict() liveness.Verdict {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.verdict
}

func (m *Members) verdictAge() time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return time.Since(m.updatedAt)
}
