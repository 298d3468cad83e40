package kv

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/inflight"
	"github.com/quirelog/quire/internal/broker/topics"
)

// Queues holds the queued requests of each active range that has had any. The zero value is ready for use.
type Queues struct {
	byRange sync.Map // *topics.Range to *rangeQueues; a lookup takes no lock
}

// Drop forgets a range that was split, merged or deleted; see topics.Config.RangeRetired. Requests that are already in
// its queues still complete.
func (qs *Queues) Drop(r *topics.Range) { qs.byRange.Delete(r) }

// of returns the queues of a range, which send their requests through k.
func (qs *Queues) of(k *Store, r *topics.Range) *rangeQueues {
	q, ok := qs.byRange.Load(r)
	if !ok {
		q, _ = qs.byRange.LoadOrStore(r, newRangeQueues(k, r))
		if r.Retired() {
			qs.Drop(r) // the broker's own call may have come before the entry was stored
		}
	}
	return q.(*rangeQueues)
}

// rangeQueues combines the requests for one range. Reads are queued only if the leader is remote.
type rangeQueues struct {
	reads  readQueue
	writes writeQueue
	// claimants is the separate queue for the batches that have WriteBatch.Claimant set.
	claimants writeQueue
}

func newRangeQueues(k *Store, r *topics.Range) *rangeQueues {
	q := new(rangeQueues)
	q.reads.init(k, r, readLimits, q.reads.send)
	q.writes.init(k, r, writeLimits, q.writes.send)
	q.claimants.init(k, r, writeLimits, q.claimants.send)
	return q
}

// sender is the part of a queue that decides when the next request goes to the range's leader.
type sender struct {
	store *Store
	r     *topics.Range
	// resume sends the requests that are ready.
	resume func()

	// mu guards the following fields, and those of the queue.
	mu       sync.Mutex
	window   inflight.Window
	timerSet bool
}

func (s *sender) init(k *Store, r *topics.Range, limits inflight.Limits, resume func()) {
	s.store, s.r, s.window.Limits, s.resume = k, r, limits, resume
}

func (s *sender) now() time.Duration { return time.Duration(s.store.manager.Elapsed()) }

// ready reports whether a request may start now. If not, another is in flight, whose completion must call resume. The
// caller must hold s.mu.
func (s *sender) ready(full bool) bool {
	ready, retry := s.window.Ready(s.now(), full)
	if retry > 0 && !s.timerSet {
		s.timerSet = true
		time.AfterFunc(retry, func() {
			s.mu.Lock()
			s.timerSet = false
			s.mu.Unlock()
			s.store.manager.Spawn(s.resume)
		})
	}
	return ready
}
