package topics

import (
	"sync"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

// changes are what the catalog has changed and this broker has not looked at yet.
type changes struct {
	mu     sync.Mutex
	topics map[ident.TopicID]struct{}
	nodes  bool
	all    bool
	wake   chan struct{}
}

// note takes a change; the control plane waits for it.
func (c *changes) note(x control.Change) {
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

func (c *changes) take() (topics []ident.TopicID, nodes, all bool) {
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

// Changed is told of each command that changed the catalog.
func (b *Base) Changed(x control.Change) {
	if x.Retired || x.All {
		b.wakeDeleter()
	}
	b.changes.note(x)
}

// follow takes over what the catalog has changed, whoever had it do so.
func (b *Base) follow() {
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-b.changes.wake:
		}
		topics, nodes, all := b.changes.take()
		if all {
			topics = b.everyTopic()
		}
		for _, id := range topics {
			b.followTopic(id)
		}
		if (nodes || all) && b.cluster != nil {
			b.cluster.Follow()
		}
	}
}

// everyTopic lists the topics that the catalog has, and those that this broker knows.
func (b *Base) everyTopic() []ident.TopicID {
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

func (b *Base) followTopic(id ident.TopicID) {
	var info *catalog.Topic
	b.control.View(func(s *catalog.Catalog) { info, _ = s.Topic(id) })
	if info != nil {
		if t, added := b.adopt(info); !added {
			t.altered()
		}
		return
	}
	b.mu.RLock()
	t := b.topics[id]
	b.mu.RUnlock()
	if t != nil {
		b.bury(t)
	}
}

// adopt gives the topic of the catalog's as this broker serves it, and says whether it
// is new here.
func (b *Base) adopt(info *catalog.Topic) (t *Topic, added bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t = b.topics[info.ID]; t == nil {
		t, added = newTopic(b, info), true
		b.topics[t.id] = t
	}
	return t, added
}

// bury ends a topic that was deleted.
func (b *Base) bury(t *Topic) {
	t.gone.CompareAndSwap(nil, status.New(status.CursorTopicGone, "topic %q was deleted", t.name.Short()))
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
		b.replicas.Drop(r.id)
	}
	t.log.News.Tell()
}
