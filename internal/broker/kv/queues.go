package kv

import (
	"sync"

	"github.com/quirelog/quire/internal/broker/sequencer"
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
		q, _ = qs.byRange.LoadOrStore(r, &rangeQueues{store: k, r: r, claimants: &rangeQueues{store: k, r: r}})
		if r.Retired() {
			qs.Drop(r) // the broker's own call may have come before the entry was stored
		}
	}
	return q.(*rangeQueues)
}

// rangeQueues combines the requests for one range.
//
// One group of writes is in flight at a time, and those that arrive meanwhile form the next group. With more in
// flight, each would be smaller and need its own sync. Reads are queued only if the leader is remote.
type rangeQueues struct {
	store *Store
	r     *topics.Range
	// claimants is the range's separate write queue for the batches that have WriteBatch.Claimant set.
	claimants *rangeQueues

	mu     sync.Mutex
	writes []*WriteBatch
	// writing is set while a group of writes is being sent or is in flight. Its sender is then responsible for
	// sending the queued writes too, and has exclusive use of the sequence field.
	writing  bool
	sequence sequencer.Serial
	reads    []*ReadBatch
	reading  int // requests in flight
}
