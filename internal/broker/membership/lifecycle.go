package membership

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
)

// lifecycle tracks the two phases in which a process takes no work: from its start until its catalog is current, and from the
// announcement of its stop. It still replicates, votes and serves clients in both.
type lifecycle struct {
	// caughtUp is closed once this process has a current catalog.
	caughtUp chan struct{}
	stopping atomic.Bool
	// declining holds the other stores that are in one of the phases, according to their last lease renewals.
	declining sync.Map
}

func (l *lifecycle) setDeclining(s ident.StoreID, declining bool) {
	if declining {
		l.declining.Store(s, nil)
	} else {
		l.declining.Delete(s)
	}
}

// DeclinesLeaders reports whether a store's process has yet to catch up with the catalog, or has announced its shutdown.
func (m *Members) DeclinesLeaders(s ident.StoreID) bool {
	if s == m.self {
		return m.lifecycle.stopping.Load() || !m.CaughtUp()
	}
	_, ok := m.lifecycle.declining.Load(s)
	return ok
}

// CaughtUp reports whether the local catalog has all changes that were committed before this process started. Until then it
// may list segments that are deleted, and lack nodes and topics. A standalone broker has always caught up.
func (m *Members) CaughtUp() bool {
	select {
	case <-m.lifecycle.caughtUp:
		return true
	default:
		return false
	}
}

// AfterCatchUp returns a function that waits for CaughtUp and then calls job, unless ctx is done first. Every background job
// that acts on the catalog starts that way.
func (m *Members) AfterCatchUp(ctx context.Context, job func()) func() {
	return func() {
		select {
		case <-m.lifecycle.caughtUp:
			job()
		case <-ctx.Done():
		}
	}
}

// catchUp makes one attempt to bring all vnodes of the local catalog up to date, which needs their majorities.
func (c *Cluster) catchUp() error {
	if err := c.control.Barrier(c.Context); err != nil {
		return err
	}
	close(c.Members.lifecycle.caughtUp)
	c.renewSoon()
	return nil
}

// AnnounceStop asks the other nodes to give this process no more ranges to lead. It does not block, and is a no-op on a nil
// Cluster. A transfer that is in flight, a failover or an older node may still give it one.
func (c *Cluster) AnnounceStop() {
	if c == nil {
		return
	}
	c.Members.lifecycle.stopping.Store(true)
	c.renewSoon()
}

// renewSoon makes the next lease renewal go out at once.
func (c *Cluster) renewSoon() {
	select {
	case c.renewNow <- struct{}{}:
	default:
	}
}
