package membership

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// fullDisks is the set of stores whose disks are too full for appends. Each store reports its state in its
// lease renewals.
type fullDisks struct {
	any    atomic.Bool // lets the append path skip the lock when no disk is full
	mu     sync.RWMutex
	stores map[ident.StoreID]bool
}

func (f *fullDisks) set(s ident.StoreID, full bool) {
	if !full && !f.any.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stores == nil {
		f.stores = map[ident.StoreID]bool{}
	}
	if full {
		f.stores[s] = true
	} else {
		delete(f.stores, s)
	}
	f.any.Store(len(f.stores) > 0)
}

func (f *fullDisks) has(s ident.StoreID) bool {
	if !f.any.Load() {
		return false
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.stores[s]
}

// Full reports whether a store last reported its disk as too full for appends.
func (m *Members) Full(s ident.StoreID) bool { return m.full.has(s) }

// SomeFull reports whether any store's disk is full.
func (m *Members) SomeFull() bool { return m.full.any.Load() }

// CheckSpace returns a status.DiskFull error if full disks leave the open segment without a writable majority,
// and too few other nodes have space for a new segment. The information can be up to one lease renewal interval
// old.
func (m *Members) CheckSpace(nodes []*catalog.Node, open *catalog.OpenSegment) error {
	if open == nil {
		return nil
	}
	room := 0
	var names []string
	for _, s := range open.Replicas {
		switch {
		case s.IsZero():
		case m.full.has(s) && m.Alive(s):
			names = append(names, NameOf(nodes, s))
		default:
			// Count a node that is down as having space, because it may have some when it returns.
			room++
		}
	}
	if room > len(open.Replicas)/2 || len(names) == 0 || m.nodesWithSpace(nodes) > len(open.Replicas)/2 {
		return nil
	}
	return status.New(status.DiskFull,
		"cannot write to a majority of replicas: these nodes are low on disk space: %s", strings.Join(names, ", "))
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
