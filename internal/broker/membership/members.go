package membership

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Members is this node's view of which nodes are alive, as broadcast by the leader of the control plane. Until
// the first broadcast, all nodes are considered alive.
type Members struct {
	self ident.StoreID

	mu        sync.RWMutex
	live      map[ident.StoreID]bool // nil until the first update
	updatedAt time.Time              // time of the last update
	// alone is set for a standalone broker, for which no other node is ever alive.
	alone bool
	// generation counts the changes to the live set and to the catalog's node list.
	generation atomic.Uint64
	// connections counts the connections to other nodes that have been established.
	connections atomic.Uint64
	full        fullDisks
	loads       loads
	// level is the cluster's feature level, or 0 until it is read from the catalog.
	level atomic.Int32
}

// NewMembers returns the membership view of store self. alone is true for a standalone broker.
func NewMembers(self ident.StoreID, alone bool) *Members { return &Members{self: self, alone: alone} }

// Generation returns a counter that changes whenever the set of live nodes or the catalog's node list changes.
func (m *Members) Generation() uint64 { return m.generation.Load() }

// Reachability returns a counter that changes with Generation, and also whenever a connection to a node is established.
// That covers a network failure between two nodes, during which both are considered alive.
func (m *Members) Reachability() uint64 { return m.generation.Load() + m.connections.Load() }

// Level returns the feature level that all nodes support. Data that needs a higher level must be neither stored
// nor sent. A standalone broker has the newest level.
func (m *Members) Level() int {
	if m.alone {
		return catalog.Level
	}
	return max(int(m.level.Load()), 1)
}

// Alive reports whether a store's process is considered alive.
func (m *Members) Alive(s ident.StoreID) bool {
	if s == m.self {
		return true
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	return !m.alone && (m.live == nil || m.live[s])
}

// CutOffAfter is how long a broker may go without contact to the control plane's leader before it reports
// itself as partitioned, so that clients can try another broker.
const CutOffAfter = 3 * time.Second

// CutOff reports whether the last liveness update is older than CutOffAfter.
func (m *Members) CutOff() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return !m.alone && m.live != nil && time.Since(m.updatedAt) > CutOffAfter
}

// SetLive replaces the set of live stores and reports whether it changed.
func (m *Members) SetLive(live []ident.StoreID) bool {
	now := make(map[ident.StoreID]bool, len(live))
	for _, s := range live {
		now[s] = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updatedAt = time.Now()
	same := len(now) == len(m.live)
	for s := range now {
		same = same && m.live[s]
	}
	if m.live = now; !same {
		m.generation.Add(1)
	}
	return !same
}

func (m *Members) list() []ident.StoreID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	list := make([]ident.StoreID, 0, len(m.live))
	for s := range m.live {
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
	return list
}
