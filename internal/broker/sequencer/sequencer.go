// Package sequencer numbers the writes that a broker makes for its clients, so that a range's leader deduplicates a write
// that is retried after a failover.
//
// Each sequencer is an idempotent producer with a random ID, which it draws on first use. With every write it reports a
// floor: it will never send a sequence number at or below that again, so the leader may forget those.
package sequencer

import (
	"crypto/rand"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
)

// Serial numbers writes of which at most one is in flight. The zero value is ready for use.
type Serial struct {
	id batch.ProducerID
	// last is the last sequence number that was assigned.
	last uint64
}

// Next returns the producer fields for a write of n records. All earlier writes must have finished.
func (s *Serial) Next(n int) *batch.Producer { return s.reserve(n, s.last) }

func (s *Serial) reserve(n int, floor uint64) *batch.Producer {
	if s.last == 0 {
		_, _ = rand.Read(s.id[:]) // rand.Read never fails
		s.id = producers.RandomID(s.id)
	}
	first := s.last + 1
	s.last += uint64(n)
	return leader.NumberOf(s.id, 1, first, floor)
}

// maxWindow limits how far the sequence numbers may advance past the oldest write in flight before Concurrent switches
// to a new producer ID. A range must remember every write accepted after an unfinished one.
const maxWindow = 4096

// Concurrent numbers writes that may finish in any order. The zero value is ready for use, by several goroutines.
type Concurrent struct {
	mu      sync.Mutex
	numbers Serial
	// open holds the first sequence number of each write in flight under the current ID, in ascending order.
	open []uint64
}

// Next returns the producer fields for a write of n records. The caller must call Done when the write has finished.
func (c *Concurrent) Next(n int) *batch.Producer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open) > 0 && c.numbers.last-c.open[0] >= maxWindow {
		c.numbers, c.open = Serial{}, c.open[:0]
	}
	c.open = append(c.open, c.numbers.last+1)
	return c.numbers.reserve(n, c.open[0]-1)
}

// Done marks a write as finished, given the ID and the first sequence number that Next returned for it.
func (c *Concurrent) Done(id batch.ProducerID, first uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i, ok := slices.BinarySearch(c.open, first); ok && id == c.numbers.id {
		c.open = slices.Delete(c.open, i, i+1)
	}
}
