package membership

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
)

// loads holds each store's write rate, in bytes per second, summed over the ranges that it leads. Each store
// reports its own in its lease renewals.
type loads struct {
	mu     sync.RWMutex
	stores map[ident.StoreID]uint64
}

// Load returns the last known write rate of the ranges that a store leads, in bytes per second.
func (m *Members) Load(s ident.StoreID) uint64 {
	m.loads.mu.RLock()
	defer m.loads.mu.RUnlock()
	return m.loads.stores[s]
}

// SetLoad records a store's write rate.
func (m *Members) SetLoad(s ident.StoreID, load uint64) {
	m.loads.mu.Lock()
	defer m.loads.mu.Unlock()
	if m.loads.stores == nil {
		m.loads.stores = map[ident.StoreID]uint64{}
	}
	if load == 0 {
		delete(m.loads.stores, s)
	} else {
		m.loads.stores[s] = load
	}
}
