package redis

import (
	"sync"

	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/tasks"
)

// writer makes the changes of all lanes. Those that become ready while others are on their way to the disk go
// together, as one batch: so all connections share the cost of a write.
type writer struct {
	broker   Broker
	numbers  numbers
	gathered *gathered

	mu sync.Mutex
	// ready are changes of different keys, flying the groups on their way.
	ready  []*leader.GroupWrite
	flying int
}

const (
	// maxFlying is how many groups are on their way at a time: with more of them each would be smaller, and take a sync of
	// its own.
	maxFlying = 1
	// groupBytes bounds the changes of a group, so that it fits into one batch with what each takes beside its bytes.
	groupBytes    = leader.GroupBytes * 3 / 4
	groupOverhead = 32
)

// write changes a key together with others. What ends with unavailable had no effect, and is to go alone.
func (w *writer) write(change *leader.GroupWrite) {
	w.mu.Lock()
	w.ready = append(w.ready, change)
	first := len(w.ready) == 1 // else somebody is to send those before it
	w.mu.Unlock()
	if first {
		w.flySoon()
	}
}

// flySoon leaves fly to a loop, if one is about to commit.
func (w *writer) flySoon() {
	if !gather(w.gathered, &w.gathered.writers, w) {
		w.fly()
	}
}

// alone changes a key by itself.
func (w *writer) alone(change leader.KeyWrite, done func(keys.KeyResult, error)) {
	w.numbers.write(w.broker, change, done)
}

// fly sends what is ready, as long as not enough is on its way.
func (w *writer) fly() {
	for {
		group := w.next()
		if group == nil {
			return
		}
		landed := tasks.Countdown(2, func() {
			w.mu.Lock()
			w.flying--
			more := len(w.ready) > 0
			w.mu.Unlock()
			if more {
				w.flySoon()
			}
		})
		if rest := w.forward(group, landed); len(rest) > 0 {
			w.broker.WriteGroup(group[0].Topic, rest, landed)
		} else {
			landed()
		}
	}
}

// next takes a group for a topic from what is ready, nil if there is none to send.
func (w *writer) next() (group []*leader.GroupWrite) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.ready) == 0 || w.flying == maxFlying {
		return nil
	}
	n, size := 0, 0
	for _, g := range w.ready {
		size += len(g.Key) + len(g.Value) + groupOverhead
		if n > 0 && (size > groupBytes || g.Topic != w.ready[0].Topic) {
			break
		}
		n++
	}
	group = w.ready[:n:n]
	if w.ready = w.ready[n:]; len(w.ready) == 0 {
		w.ready = make([]*leader.GroupWrite, 0, min(n, 1024)) // the next group is about as large
	}
	w.flying++
	return group
}
