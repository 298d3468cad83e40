package coordinator_test

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// withMovingQueue runs f with a queue that has one acknowledged and one leased record.
func withMovingQueue(t *testing.T, f func(t *testing.T, c *cluster, leased *quirev1.QueueRecord)) {
	withConfiguredCluster(t, coordinator.Config{SweepEvery: time.Second, MinBaseBytes: 1}, func(t *testing.T, c *cluster) {
		c.settle(ack, c.lease("acked"))
		leased := c.lease("leased")
		virtual.Sleep(2 * time.Second) // the claim's attempt count is saved
		f(t, c, leased)
	})
}

func (c *cluster) move(store uint32) error {
	_, err := c.Handle(c.t.Context(), coord.TypeMoveReader, &peerpb.MoveReaderRequest{Topic: "t", Queue: "q", Store: store})
	return err
}

func (c *cluster) mustMove(stores ...uint32) {
	c.t.Helper()
	for _, store := range stores {
		if err := c.move(store); err != nil {
			c.t.Fatal(err)
		}
	}
}

// afterWrite calls f after each write of a state, before the writer receives the response.
func (c *cluster) afterWrite(f func()) {
	c.intercept(func(op operation) error {
		if op.apply(); op.write && !bytes.HasPrefix(op.key, statestore.BasePrefix(nil)) {
			f()
		}
		return nil
	})
}

// snapshot returns the contents of the first three stores.
func (c *cluster) snapshot() (stores []map[string][]byte) {
	for _, name := range statestore.StateTopics()[:clusterSize] {
		stores = append(stores, c.contents(name))
	}
	return stores
}

// restore replaces the contents of a store.
func (c *cluster) restore(number int, contents map[string][]byte) {
	c.t.Helper()
	name := statestore.StateTopics()[number]
	keys := c.contents(name)
	maps.Copy(keys, contents)
	for key := range keys {
		if err := c.store(name).Write(kv.Change{Key: []byte(key), Value: contents[key]}); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) queueKey(name string) []byte {
	id, _ := c.TopicID("t")
	return append(statestore.StatePrefix(statestore.QueueKind, id), name...)
}

// storeOf returns the number of the store that the directory names for a queue.
func (c *cluster) storeOf(queue string) int {
	c.t.Helper()
	entry, err := ownership.ParseValue(c.contents(statestore.Readers)[string(c.queueKey(queue))])
	if err != nil {
		c.t.Fatal(err)
	}
	return entry.Store
}

// hostedValues returns the number of hosted values of the queue, including leftovers.
func (c *cluster) hostedValues() (n int) {
	for _, store := range c.snapshot() {
		if store[string(statestore.HostedKey(c.queueKey("q")))] != nil {
			n++
		}
	}
	return n
}

// All brokers crash after each write of a move. Only the last write, after which the destination serves the queue,
// removes the leases from the stored state.
func TestMoveSurvivesCrashAfterEachWrite(t *testing.T) {
	for _, move := range []struct{ from, to, writes uint32 }{{0, 1, 4}, {1, 2, 5}, {1, 0, 4}} {
		for crashAfter := uint32(1); crashAfter <= move.writes; crashAfter++ {
			withMovingQueue(t, func(t *testing.T, c *cluster, leased *quirev1.QueueRecord) {
				c.mustMove(move.from)
				var writes atomic.Uint32
				c.afterWrite(func() {
					if writes.Add(1) == crashAfter {
						c.crash()
					}
				})
				if err := c.move(move.to); err == nil {
					t.Fatalf("move %v succeeded after %d writes", move, writes.Load())
				}
				kept, again := c.confirms(extend, leased), c.all()
				if kept != (crashAfter < move.writes) || kept && len(again) > 0 || !kept && (len(again) != 1 || string(again[0].Value) != "leased") {
					t.Errorf("move %v, crash after write %d: lease is valid = %v, redelivered %v", move, crashAfter, kept, again)
				}
				if got := c.storeOf("q"); got != int(move.to) {
					t.Errorf("move %v, crash after write %d: the queue is in store %d", move, crashAfter, got)
				}
			})
		}
	}
}

// A backup copies the directory first and the other stores later, while the queue keeps moving.
func TestBackupDuringMovesKeepsQueue(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, c *cluster, _ *quirev1.QueueRecord) {
		history := [][]map[string][]byte{c.snapshot()}
		c.afterWrite(func() { history = append(history, c.snapshot()) })
		c.mustMove(1, 2, 1, 0, 1)
		c.heal()
		for first := range history {
			for _, later := range []int{first, (first + len(history)) / 2, len(history) - 1} {
				c.crash()
				synctest.Wait()
				for number, from := range []int{first, later, max(first, later-3)} {
					c.restore(number, history[from][number])
				}
				if got := c.describe(); got.Depth != 1 {
					t.Fatalf("directory of write %d with stores of write %d: %v; want depth 1", first, later, got)
				}
			}
		}
	})
}

// The value that a move leaves behind is never served again, and is deleted in the end.
func TestLeftoverOfMoveIsIgnoredAndRemoved(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, c *cluster, leased *quirev1.QueueRecord) {
		c.mustMove(1, 2)
		if !c.confirms(ack, leased) {
			t.Fatal("the receipt was rejected after two moves")
		}
		for _, stores := range [][]uint32{{1}, {0, 2}} {
			if c.mustMove(stores...); len(c.all()) > 0 {
				t.Fatalf("an acknowledged record was redelivered after moves to %v", stores)
			}
		}
		for _, want := range []int{2, 1} {
			if virtual.Sleep(62 * c.cfg.SweepEvery); c.hostedValues() != want {
				t.Fatalf("found %d hosted values, want %d", c.hostedValues(), want)
			}
		}
	})
}

// The first write at a move's destination is applied only after the queue has been deleted and created again.
func TestLateArrivalDoesNotReviveDeletedQueue(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, c *cluster, _ *quirev1.QueueRecord) {
		c.mustMove(1)
		key := string(statestore.HostedKey(c.queueKey("q")))
		old, err := ownership.ParseValue(c.snapshot()[1][key])
		if err != nil {
			t.Fatal(err)
		}
		ask[*quirev1.DeleteReaderResponse](c.session, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
		if n := c.hostedValues(); n > 0 {
			t.Fatalf("%d hosted values are left after the deletion", n)
		}
		old.Generation *= 2 // its broker's clock was far ahead
		c.restore(1, map[string][]byte{key: old.Append(nil)})
		records := c.wantAll("acked", "leased")
		if c.mustMove(1); !c.confirms(ack, records[0]) {
			t.Error("the new queue lost its lease by moving to the store of the deleted one")
		}
	})
}

// idleBroker pretends to be one of three nodes, but does not shard queues.
type idleBroker struct{ threeNodeBroker }

func (b idleBroker) BusyQueueRate() int { return b.host.BusyQueueRate() }

// Everything that reads stored states finds those outside the directory. A single broker, such as one restored from a
// cluster's backup, moves them back.
func TestMovedQueueIsMeasuredHeldAndDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, cfg := vfs.NewMem(), coordinator.Config{SweepEvery: time.Second}
		d := openAs(t, fs, 0, cfg, func(b *host) coordinator.Broker { return idleBroker{threeNodeBroker{b}} })
		usage := func() uint64 {
			return d.node.Tenants.StoredBytes(t.Context(), d.node.Tenants.TopicsOf("default")) - d.Topics.StoredBytes(t.Context(), d.node.Tenants.TopicsOf("default"))
		}
		d.leaseMany("key", 1000) // large enough to be stored as a difference
		virtual.Sleep(2 * time.Second)
		ask[*peerpb.MoveReaderResponse](d, coord.TypeMoveReader, &peerpb.MoveReaderRequest{Topic: "t", Queue: "q", Store: 2})
		id, _ := d.TopicID("t")
		if _, open, err := d.RetentionHolds(t.Context(), id); err != nil || len(open) == 0 {
			t.Errorf("retention holds %d locations, %v", len(open), err)
		}
		lag, err := d.ListReaderLag(t.Context(), &quirev1.ListReaderLagRequest{}, func(string) bool { return true })
		if err != nil || len(lag.Readers) != 1 || lag.Readers[0].Lag.GetRecords() != 1000 {
			t.Errorf("lag listing: %v, %v", lag, err)
		}
		if got := usage(); got < 8000 {
			t.Errorf("the queue counts as %d bytes of storage", got)
		}
		_, err = d.Handle(t.Context(), wire.TypeDescribeGroupRequest, &quirev1.DescribeGroupRequest{Topic: "t", Group: "q"})
		if status.CodeOf(err) != status.ReaderNotFound || !strings.Contains(fmt.Sprint(err), "is a queue") {
			t.Errorf("describing the queue as a group: %v", err)
		}
		d.close()

		d = openWith(t, fs, 0, cfg)
		virtual.Sleep(3 * time.Second)
		directory, _ := d.StateStore(t.Context(), statestore.Readers)
		key := append(statestore.StatePrefix(statestore.QueueKind, id), "q"...)
		entry, _ := directory.Get(t.Context(), key)
		if v, err := ownership.ParseValue(entry.Value); err != nil || v.Role != ownership.Resident || d.describe().Depth != 1000 {
			t.Errorf("on a single broker the queue has role %#x and depth %d, %v", v.Role, d.describe().Depth, err)
		}

		ask[*peerpb.MoveReaderResponse](d, coord.TypeMoveReader, &peerpb.MoveReaderRequest{Topic: "t", Queue: "q", Store: 1})
		if err := d.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(3 * time.Second)
		host, _ := d.StateStore(t.Context(), statestore.StateTopics()[1])
		hosted, _ := host.Get(t.Context(), statestore.HostedKey(key))
		if entry, _ = directory.Get(t.Context(), key); entry.Found || hosted.Found {
			t.Errorf("after the topic's deletion: directory entry = %v, hosted state = %v", entry.Found, hosted.Found)
		}
	})
}

// The directory's leader sweeps. It has last seen the queue in store 1, and no client's request tells it otherwise.
func TestErasureFindsQueueThatHasMoved(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, c *cluster, leased *quirev1.QueueRecord) {
		sweeper := c.nodes[0].Load().coordinator
		c.mustMove(1, 2)
		c.failWith("secret", 0, leased)
		c.trimBefore(logreader.Start{Kind: logreader.StartTime, Time: c.Now()})
		if swept, err := sweeper.SweepDeleted(t.Context()); !swept || err != nil {
			t.Fatalf("SweepDeleted = %t, %v", swept, err)
		}
		for key, value := range c.snapshot()[2] {
			if bytes.Contains(value, []byte("secret")) {
				t.Errorf("%q still has the error of the trimmed job", key)
			}
		}
	})
}

func TestEveryNodeCountsLeasesOfQueueThatHasMoved(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, c *cluster, _ *quirev1.QueueRecord) {
		c.mustMove(1, 2)
		for i := range c.nodes {
			via := &session{t: t, host: c.host, Coordinator: c.nodes[i].Load().coordinator}
			if counts := via.listed(true).Counts; counts.GetLeased() != 1 || counts.GetReady() != 0 {
				t.Errorf("node %d lists %v, want one leased job", i, counts)
			}
		}
	})
}
