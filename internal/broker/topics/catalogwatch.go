package topics

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/status"
)

// catalogWatcher applies catalog changes in the background. It accumulates those that it has not processed yet.
type catalogWatcher struct {
	b *Manager

	mu     sync.Mutex
	topics map[ident.TopicID]struct{}
	nodes  bool
	all    bool
	wake   chan struct{}
}

// add records a change and wakes run. It must be fast, because the control plane calls it
// synchronously.
func (c *catalogWatcher) add(x controlplane.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !x.Topic.IsZero() {
		c.topics[x.Topic] = struct{}{}
	}
	c.nodes, c.all = c.nodes || x.Nodes, c.all || x.All
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *catalogWatcher) drain() (topics []ident.TopicID, nodes, all bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.topics {
		topics = append(topics, id)
	}
	clear(c.topics)
	nodes, all = c.nodes, c.all
	c.nodes, c.all = false, false
	return topics, nodes, all
}

// OnCatalogChange must be called after each command that changes the catalog. The change is processed
// asynchronously.
func (b *Manager) OnCatalogChange(x controlplane.Change) {
	if x.Retired || x.All {
		b.wakeDeleter()
	}
	if x.Rebalance {
		b.census.requestRebalance()
	}
	b.changes.add(x)
}

// run applies catalog changes to this broker's topics and cluster state, regardless of which broker
// proposed them.
func (c *catalogWatcher) run() {
	b := c.b
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-c.wake:
		}
		topics, nodes, all := c.drain()
		if all {
			topics = c.allTopicIDs()
		}
		for _, id := range topics {
			b.syncTopic(id)
		}
		if (nodes || all) && b.cluster != nil {
			b.cluster.Follow()
		}
	}
}

// allTopicIDs returns the IDs of the topics in the catalog and of the topics that this broker serves. It may
// contain duplicates.
func (c *catalogWatcher) allTopicIDs() []ident.TopicID {
	b := c.b
	var ids []ident.TopicID
	for _, t := range b.control.Topics() {
		ids = append(ids, t.ID)
	}
	b.mu.RLock()
	defer b.mu.RUnlock()
	for id := range b.topics {
		ids = append(ids, id)
	}
	return ids
}

func (b *Manager) syncTopic(id ident.TopicID) {
	var info *catalog.Topic
	b.control.View(func(s *catalog.Catalog) { info, _ = s.Topic(id) })
	if info != nil {
		if t, added := b.getOrAddTopic(info); !added {
			t.onTopicChanged()
		}
		return
	}
	b.mu.RLock()
	t := b.topics[id]
	b.mu.RUnlock()
	if t != nil {
		b.markDeleted(t)
	}
}

// getOrAddTopic returns the Topic for a catalog entry, and reports whether it had to be created.
func (b *Manager) getOrAddTopic(info *catalog.Topic) (t *Topic, added bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t = b.topics[info.ID]; t == nil {
		t, added = newTopic(b, info), true
		b.topics[t.id] = t
		b.scheduler.due.add(t)
	}
	return t, added
}

// markDeleted removes a deleted topic from the broker, fails its outstanding appends, and wakes its readers.
func (b *Manager) markDeleted(t *Topic) {
	t.gone.CompareAndSwap(nil, status.New(status.CursorTopicGone, "topic %q was deleted", t.name.Short()))
	b.census.update(t)
	b.mu.Lock()
	delete(b.topics, t.id)
	for _, name := range []string{t.name.Short(), t.name.String()} {
		if b.names[name] == t {
			delete(b.names, name)
		}
	}
	b.mu.Unlock()
	for _, r := range t.state.Load().activeRanges {
		r.end(status.New(status.TopicNotFound, "topic %q was deleted", t.name.Short()))
	}
	for _, cr := range t.Info().Ranges { // sealed ranges have replicas too
		b.releaseRange(cr)
	}
	b.scheduler.due.add(t) // cancels its deadline
	t.log.Notifier.Notify()
}
