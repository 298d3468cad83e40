package membership

import (
	"sync"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
)

// stoppingStores is the set of stores whose processes are shutting down. Each store reports its state in its lease renewals,
// so the first renewal of its next process removes it.
type stoppingStores struct{ stores sync.Map }

func (l *stoppingStores) set(s ident.StoreID, stopping bool) {
	if stopping {
		l.stores.Store(s, nil)
	} else {
		l.stores.Delete(s)
	}
}

// Stopping reports whether a store's process has announced its shutdown. It still replicates and votes until it exits.
func (m *Members) Stopping(s ident.StoreID) bool {
	_, ok := m.stopping.stores.Load(s)
	return ok
}

// reportsStopping returns the value for this node's lease renewals.
func (m *Members) reportsStopping() bool {
	return m.Stopping(m.self) && m.Level().Has(feature.StopNotices)
}

// AnnounceStop asks the other nodes to give this process no more ranges to lead. It does not block, and is a no-op on a nil
// Cluster. A transfer that is in flight, a failover or an older node may still give it one.
func (c *Cluster) AnnounceStop() {
	if c == nil {
		return
	}
	c.Members.stopping.set(c.Owner.Store, true)
	select {
	case c.renewNow <- struct{}{}:
	default:
	}
}
