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

// Load returns the last known load of the ranges that a store leads, in bytes per second.
func (m *Members) Load(s ident.StoreID) uint64 { return m.loads.get(s).load }

// SetLoad records the load of this store, or an estimate for another store that holds until its next report.
func (m *Members) SetLoad(s ident.StoreID, load uint64) {
	m.loads.update(s, func(l *storeLoad) { l.load = load })
}

// report records the load in a store's lease renewal.
func (l *loads) report(s ident.StoreID, load uint64) {
	l.update(s, func(l *storeLoad) { *l = storeLoad{load, time.Now()} })
}

// overdue reports whether a store has stopped sending reports.
func (l *loads) overdue(s ident.StoreID) bool {
	at := l.get(s).reportedAt
	return !at.IsZero() && time.Since(at) > reportTimeout
}

func (l *loads) get(s ident.StoreID) storeLoad {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.stores[s]
}

func (l *loads) update(s ident.StoreID, change func(*storeLoad)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stores == nil {
		l.stores = map[ident.StoreID]storeLoad{}
	}
	entry := l.stores[s]
	change(&entry)
	l.stores[s] = entry
}

func (l *loads) forget(s ident.StoreID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.stores, s)
}
