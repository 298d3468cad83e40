package topics

import (
	"sync"
	"sync/atomic"
)

// topicSet is a set of topics that need processing. It lets background loops skip idle topics entirely.
type topicSet struct {
	// flag returns the field of a Topic that records whether the topic is in this set.
	flag func(*Topic) *atomic.Bool

	mu     sync.Mutex
	topics []*Topic
}

// add adds a topic. A busy topic is almost always a member already, which costs only an atomic load.
func (n *topicSet) add(t *Topic) {
	if in := n.flag(t); in.Load() || in.Swap(true) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.topics = append(n.topics, t)
}

// drain removes and returns all topics.
func (n *topicSet) drain() []*Topic {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := n.topics
	n.topics = nil
	for _, t := range list {
		n.flag(t).Store(false)
	}
	return list
}
