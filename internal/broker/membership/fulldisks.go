package membership

import (
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// fullDisks is the set of stores whose disks are too full for ordinary appends. Each store reports its state in its
// lease renewals.
type fullDisks struct {
	any    atomic.Bool // lets the append path skip the lock when no disk is full
	mu     sync.RWMutex
	stores map[ident.StoreID]int64 // the bytes left in each store's reserve
}

func (f *fullDisks) set(s ident.StoreID, full bool, reserve int64) {
	if !full && !f.any.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stores == nil {
		f.stores = map[ident.StoreID]int64{}
	}
	if full {
		f.stores[s] = reserve
	} else {
		delete(f.stores, s)
	}
	f.any.Store(len(f.stores) > 0)
}

func (f *fullDisks) has(s ident.StoreID) bool {
	_, full := f.reserve(s)
	return full
}

func (f *fullDisks) reserve(s ident.StoreID) (bytes int64, full bool) {
	if !f.any.Load() {
		return 0, false
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	bytes, full = f.stores[s]
	return bytes, full
}

// Full reports whether a store last reported its disk as too full for appends.
func (m *Members) Full(s ident.StoreID) bool { return m.full.has(s) }

// SomeFull reports whether any store's disk is full.
func (m *Members) SomeFull() bool { return m.full.any.Load() }

// CheckSpace returns a status.DiskFull error if full disks leave the open segment without a writable majority,
// and too few other nodes have space for a new segment. The information can be up to one lease renewal interval
// old.
func (m *Members) CheckSpace(nodes []*catalog.Node, open *catalog.OpenSegment) error {
	blockers := m.blockers(open, math.MaxInt64)
	if len(blockers) == 0 || m.nodesWithSpace(nodes) > len(open.Replicas)/2 && len(open.Replicas) > 1 {
		return nil
	}
	return status.New(status.DiskFull,
		"cannot write to a majority of replicas: these nodes are low on disk space: %s", joinNames(nodes, blockers))
}

// CheckReserve returns a status.DiskFull error if too few replicas of the open segment have the given number of bytes left
// in their disk reserve.
func (m *Members) CheckReserve(nodes []*catalog.Node, open *catalog.OpenSegment, bytes int64) error {
	blockers := m.blockers(open, bytes)
	if len(blockers) == 0 || m.CheckSpace(nodes, open) == nil {
		return nil
	}
	return status.New(status.DiskFull,
		"the disks of these nodes are full, and too little of their reserve is left: %s: delete a topic, or free space on the disks", joinNames(nodes, blockers))
}

// Stalled reports whether full disks leave the open segment without a majority for ordinary appends.
func (m *Members) Stalled(open *catalog.OpenSegment) bool {
	return len(m.blockers(open, math.MaxInt64)) > 0
}

// blockers returns the live replicas of the open segment that are full and have less than the given reserve, unless the other
// live replicas are a majority.
func (m *Members) blockers(open *catalog.OpenSegment, reserve int64) (full []ident.StoreID) {
	if open == nil {
		return nil
	}
	able := 0
	for _, s := range open.Replicas {
		switch left, isFull := m.full.reserve(s); {
		case s.IsZero() || !m.Alive(s):
		case isFull && left < reserve:
			full = append(full, s)
		default:
			able++
		}
	}
	if able > len(open.Replicas)/2 {
		return nil
	}
	return full
}

func joinNames(nodes []*catalog.Node, stores []ident.StoreID) string {
	names := make([]string, len(stores))
	for i, s := range stores {
		names[i] = describeNode(nodes, s)
	}
	return strings.Join(names, ", ")
}

// nodesWithSpace returns the number of live nodes with free disk space, which could hold the next segment.
func (m *Members) nodesWithSpace(nodes []*catalog.Node) (n int) {
	for _, node := range nodes {
		if !node.Lost && m.Alive(node.Store) && !m.full.has(node.Store) {
			n++
		}
	}
	return n
}

// NameOf returns the name of the node with the given store, or "" if there is none.
func NameOf(nodes []*catalog.Node, s ident.StoreID) string {
	for _, n := range nodes {
		if n.Store == s {
			return n.Name
		}
	}
	return ""
}
