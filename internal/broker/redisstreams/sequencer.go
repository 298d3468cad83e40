package redisstreams

import (
	"crypto/rand"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
)

// sequencer assigns producer IDs and sequence numbers to the store's writes, so that the broker can
// deduplicate a write that is retried after a leader failover.
type sequencer struct {
	mu      sync.Mutex
	current *producer
}

// producer is one idempotent producer of the store. last is the last sequence number assigned, and open holds
// the first sequence number of each write in flight, in ascending order.
type producer struct {
	id   batch.ProducerID
	last uint64
	open []uint64
}

// maxSequenceWindow limits how far the sequence numbers may advance past the oldest write in flight before the
// sequencer switches to a new producer ID. A range must remember every write accepted after an unfinished one.
const maxSequenceWindow = 4096

// next reserves sequence numbers for a write with the given number of records. The caller must call complete
// when the write has finished.
func (n *sequencer) next(records uint64) (by *producer, as *batch.Producer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if by = n.current; by == nil || len(by.open) > 0 && by.last-by.open[0] >= maxSequenceWindow {
		var random [16]byte
		_, _ = rand.Read(random[:]) // rand.Read never fails
		by = &producer{id: producers.RandomID(random)}
		n.current = by
	}
	first := by.last + 1
	by.last += records
	by.open = append(by.open, first)
	return by, leader.NumberOf(by.id, 1, first, by.open[0]-1)
}

// complete marks the write that starts at sequence as finished.
func (n *sequencer) complete(by *producer, sequence uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i, ok := slices.BinarySearch(by.open, sequence); ok {
		by.open = slices.Delete(by.open, i, i+1)
	}
}
