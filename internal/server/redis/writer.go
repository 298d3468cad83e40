package redis

import (
	"sync"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
)

// writer batches the writes of all key queues of a database. Writes that become ready while a batch is in
// flight form the next batch, so all connections share the cost of a sync.
type writer struct {
	broker      Broker
	sequencer   sequencer
	commitBatch *commitBatch

	mu sync.Mutex
	// ready holds the unsent writes, each for a different key. inFlight counts the batches sent but not
	// completed.
	ready    []*leader.GroupWrite
	inFlight int
}

const (
	// maxInFlight limits the number of concurrent batches. With more, each would be smaller and need its own
	// sync.
	maxInFlight = 1
	// groupBytes limits the size of a group so that it fits into one batch. groupOverhead is the estimated
	// encoding overhead of each write.
	groupBytes    = leader.GroupBytes * 3 / 4
	groupOverhead = 32
)

// write queues a change for the next batch. If the change fails with status.Unavailable, it had no effect and
// must be retried with writeUnbatched.
func (w *writer) write(change *leader.GroupWrite) {
	w.mu.Lock()
	w.ready = append(w.ready, change)
	first := len(w.ready) == 1 // otherwise a flush is already due for the earlier writes
	w.mu.Unlock()
	if first {
		w.scheduleFlush()
	}
}

// scheduleFlush defers the flush to an event loop that is in commit, or flushes immediately if there is none.
func (w *writer) scheduleFlush() {
	if !addToBatch(w.commitBatch, &w.commitBatch.writers, w) {
		w.flush()
	}
}

// writeUnbatched writes a single key idempotently, bypassing the batch.
func (w *writer) writeUnbatched(change leader.KeyWrite, done func(kv.KeyResult, error)) {
	w.sequencer.write(w.broker, change, done)
}

// flush sends the ready writes in batches until none remain or maxInFlight is reached.
func (w *writer) flush() {
	for {
		group := w.next()
		if group == nil {
			return
		}
		landed := tasks.Countdown(2, func() {
			w.mu.Lock()
			w.inFlight--
			more := len(w.ready) > 0
			w.mu.Unlock()
			if more {
				w.scheduleFlush()
			}
		})
		if rest := w.forward(group, landed); len(rest) > 0 {
			w.broker.WriteGroup(group[0].Topic, rest, landed)
		} else {
			landed()
		}
	}
}

// next dequeues a batch of writes to one topic and counts it as in flight. It returns nil if nothing is ready
// or maxInFlight is reached.
func (w *writer) next() (group []*leader.GroupWrite) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.ready) == 0 || w.inFlight == maxInFlight {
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
		w.ready = make([]*leader.GroupWrite, 0, min(n, 1024)) // the next batch is likely to be of similar size
	}
	w.inFlight++
	return group
}
