package client

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A batch that arrives out of order is resent after its predecessors.
func TestOutOfOrderBatchIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders", ProducerBatchRecords(1), ProducerMaxInFlight(2))
		defer closeNow(t, p)
		var o outcomes
		o.send(t, p, "1", "2")
		b := n.accept()
		first, _ := b.produce()
		second, _ := b.produce()
		b.refuse(first, status.Overloaded, "busy")
		b.refuse(second, status.OutOfOrder, "1 is missing")
		want(t, b.place(), "1 after 0, settled 0")
		first = b.last
		want(t, b.place(), "2 after 1, settled 0")
		b.ack(first)
		b.ack(b.last)
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		want(t, o.String(), "1:ok 2:ok")
	})
}

// A failed batch may still arrive, so later batches keep it in prev until the floor passes it.
func TestFailedBatchStaysInPrevUntilFloorPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders", ProducerBatchRecords(1), ProducerMaxInFlight(3))
		defer closeNow(t, p)
		var o outcomes
		o.send(t, p, "1", "2")
		b := n.accept()
		first, _ := b.produce()
		second, _ := b.produce()
		b.refuse(second, status.DiskFull, "full")
		synctest.Wait()
		o.send(t, p, "3")
		want(t, b.place(), "3 after 2, settled 0")
		b.refuse(b.last, status.OutOfOrder, "2 is missing")
		b.ack(first)
		want(t, b.place(), "3 after 2, settled 2")
		b.ack(b.last)
		wantCode(t, p.Flush(t.Context()), status.DiskFull)
		want(t, o.String(), "1:ok 2:disk_full 3:ok")
	})
}

// A batch rejected after a split is divided, and its callbacks still run in Send order.
func TestBatchIsDividedAfterSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders", ProducerMaxInFlight(2))
		defer closeNow(t, p)
		keys, cut := halves()
		var o outcomes
		send := func(from, to int) {
			p.mu.Lock() // make the records share a batch
			for i := from; i < to; i++ {
				v := strconv.Itoa(i)
				r := record.Record{Key: keys[i%2], Value: []byte(v), Time: time.Now()}
				if err := p.add(&r, sizeOf(&r), o.of(v)); err != nil {
					t.Error(err)
				}
			}
			p.mu.Unlock()
		}
		send(1, 5)
		b := n.accept()
		want(t, b.place(), "1 2 3 4 after 0, settled 0")
		first := b.last
		send(5, 7)
		want(t, b.place(), "5 6 after 4, settled 0")
		b.send(wire.TypeError, first, &quirev1.Error{Code: "range_moved", Message: "split", Cuts: []uint64{cut}})
		b.refuse(b.last, status.OutOfOrder, "4 is missing")
		want(t, b.place(), "1 3 after 0, settled 0")
		upper := b.last
		want(t, b.place(), "2 4 after 1, settled 1")
		b.ack(b.last) // free a slot for the next batch
		want(t, b.place(), "5 after 3, settled 0")
		fifth := b.last
		b.ack(upper)
		want(t, b.place(), "6 after 5, settled 5")
		b.ack(fifth)
		b.ack(b.last)
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		want(t, o.String(), "1:ok 2:ok 3:ok 4:ok 5:ok 6:ok")
	})
}

// halves returns one key from each half of the keyspace, upper half first, and the boundary between them.
func halves() (keys [2][]byte, cut uint64) {
	cut = 1 << 63
	for i := 0; keys[0] == nil || keys[1] == nil; i++ {
		key := []byte(strconv.Itoa(i))
		if uint64(keyspace.PositionOf(key)) >= cut {
			keys[1] = key
		} else {
			keys[0] = key
		}
	}
	return keys, cut
}

// After a merge, batches built for the old ranges finish before any batch for the merged range is sent.
func TestOldBatchesFinishFirstAfterMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders", ProducerBatchRecords(1), ProducerMaxInFlight(5))
		defer closeNow(t, p)
		keys, cut := halves()
		p.mu.Lock()
		p.setBoundaries([]uint64{cut})
		p.mu.Unlock()
		var o outcomes
		send := func(i int) {
			r := record.Record{Key: keys[i%2], Value: []byte(strconv.Itoa(i))}
			if err := p.Send(t.Context(), r, o.of(strconv.Itoa(i))); err != nil {
				t.Error(err)
			}
		}
		send(1)
		send(2)
		send(3)
		b := n.accept()
		want(t, b.place(), "1 after 0, settled 0")
		first := b.last
		want(t, b.place(), "2 after 1, settled 1")
		second := b.last
		want(t, b.place(), "3 after 1, settled 0")
		third := b.last
		b.send(wire.TypeProduceResponse, first, &quirev1.ProduceResponse{Cuts: []uint64{0}})
		synctest.Wait()
		send(4)
		synctest.Wait()
		b.ack(second)
		synctest.Wait() // the fourth batch must still be held back, or it would be read next
		b.refuse(third, status.Overloaded, "busy")
		want(t, b.place(), "3 after 2, settled 2")
		b.ack(b.last)
		want(t, b.place(), "4 after 3, settled 3")
		b.ack(b.last)
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		want(t, o.String(), "1:ok 2:ok 3:ok 4:ok")
	})
}

// A batch sent on a failed connection may arrive late and must be deduplicated, so the producer does not
// release its session.
func TestReconnectedProducerKeepsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders")
		var o outcomes
		o.send(t, p, "1")
		b := n.accept()
		b.produce()
		b.hangUp()
		b = n.accept()
		id, _ := b.produce()
		b.ack(id)
		synctest.Wait()
		began := time.Now()
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		want(t, o.String(), "1:ok")
		want(t, time.Since(began), time.Duration(0)) // Close did not wait for a response
	})
}
