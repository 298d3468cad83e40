package membership

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// reportTimeout is the time after which a store has missed two lease renewals.
const reportTimeout = 5 * renewEvery / 2

// loads holds each store's load, summed over the ranges that it leads. Each store reports its own in its lease renewals.
type loads struct {
	mu     sync.RWMutex
	stores map[ident.StoreID]storeLoad
}

type storeLoad struct {
	load uint64
	// reportedAt is when the store's last renewal arrived, or zero if none has.
	reportedAt time.Time
}

// Load returns the last known load of the ranges that a store leads; see planner.Load.Weight.
func (m *Members) Load(s ident.StoreID) uint64 { return m.loads.get(s).load }

// SetLoad records the load of this store, which its lease renewals report to the others.
func (m *Members) SetLoad(load uint64) { m.loads.set(m.self, storeLoad{load: load}) }

// Silent reports whether another store has missed its last two lease renewals. That is the earliest sign of a failure.
func (m *Members) Silent(s ident.StoreID) bool {
	at := m.loads.get(s).reportedAt
	return !at.IsZero() && time.Since(at) > reportTimeout
}

func (l *loads) get(s ident.StoreID) storeLoad {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.stores[s]
}

func (l *loads) set(s ident.StoreID, load storeLoad) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stores == nil {
		l.stores = map[ident.StoreID]storeLoad{}
	}
	l.stores[s] = load
}

func (l *loads) forget(s ident.StoreID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.stores, s)
}
