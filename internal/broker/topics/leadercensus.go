package topics

import (
	"maps"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// LeaderCensus counts the ranges that each store leads, and chooses the leaders of new topics from those counts. It follows
// the changes of the topics, so its cost does not depend on their number. It is safe for concurrent use.
type LeaderCensus struct {
	b *Manager
	// rebalance holds a request to rebalance that has not been received yet.
	rebalance chan struct{}

	mu     sync.Mutex
	counts planner.Census
}

// Leaders returns the broker's count of the leaders on each node.
func (b *Manager) Leaders() *LeaderCensus { return &b.census }

// Spreads reports whether all nodes should lead about the same number of ranges; see node.Config.CreatorLeads.
func (c *LeaderCensus) Spreads() bool { return !c.b.cfg.CreatorLeads }

// Counts returns a copy of the counts. They include the topics that this broker is creating.
func (c *LeaderCensus) Counts() planner.Census {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.counts)
}

// RebalanceRequested returns a channel that receives a value when an operator has requested a rebalance. The request may be
// cleared from the catalog again too quickly for polling.
func (c *LeaderCensus) RebalanceRequested() <-chan struct{} { return c.rebalance }

func (c *LeaderCensus) requestRebalance() {
	select {
	case c.rebalance <- struct{}{}:
	default:
	}
}

// update counts the current state of a topic in place of the state that was counted before.
func (c *LeaderCensus) update(t *Topic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.counted != nil {
		c.counts.Remove(t.counted)
	}
	if t.counted = nil; !t.Gone() {
		t.counted = t.Info()
		c.counts.Add(t.counted)
	}
}

// ReserveFirstLeaders returns the leaders for the n ranges of a topic that this broker is about to create. They are counted at
// once, so that concurrent creations choose other nodes. The caller must call release after it has added the topic to the
// Manager, or has failed to create it.
func (c *LeaderCensus) ReserveFirstLeaders(name catalog.Name, key uint64, n int) (leaders []catalog.Owner, release func()) {
	b := c.b
	nodes := b.Nodes()
	if name.IsInternal() || !c.Spreads() {
		// With an empty census, the creator is first unless it is being drained.
		usable := func(s ident.StoreID) bool { return s == b.owner.Store || b.members.CanTakeLeaders(s) }
		return planner.FirstLeaders(nodes, usable, nil, b.owner, key, n), func() {}
	}
	count := func(delta int) {
		for _, l := range leaders {
			c.counts.Adjust(l.Store, planner.LeaderCount{Led: delta})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	leaders = planner.FirstLeaders(nodes, b.members.CanTakeLeaders, c.counts, b.owner, key, n)
	count(1)
	return leaders, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		count(-1)
	}
}
