package sequencer

import (
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/producers"
)

func expect(t *testing.T, got *batch.Producer, id batch.ProducerID, first, floor uint64) {
	t.Helper()
	if got.ID != id || !producers.IsRandomID(got.ID) || got.First != first || got.Floor != floor {
		t.Fatalf("got %+v, want the random ID %x, first %d and floor %d", got, id, first, floor)
	}
}

func TestSerialFloorCoversAllEarlierWrites(t *testing.T) {
	var s Serial
	a := s.Next(3)
	expect(t, a, a.ID, 1, 0)
	expect(t, s.Next(1), a.ID, 4, 3)
}

func TestConcurrentFloorStaysBelowOldestWriteInFlight(t *testing.T) {
	var c Concurrent
	a, b := c.Next(3), c.Next(1)
	c.Done(b.ID, b.First)
	expect(t, c.Next(1), a.ID, 5, 0)
	c.Done(a.ID, a.First)
	expect(t, c.Next(1), a.ID, 6, 4)
}

func TestStuckWriteStartsNewProducer(t *testing.T) {
	var c Concurrent
	stuck := c.Next(maxWindow + 1)
	next := c.Next(1)
	if expect(t, next, next.ID, 1, 0); next.ID == stuck.ID {
		t.Fatal("the producer ID is unchanged")
	}
	c.Done(stuck.ID, stuck.First) // the same number under the new ID is still in flight
	expect(t, c.Next(1), next.ID, 2, 0)
}
