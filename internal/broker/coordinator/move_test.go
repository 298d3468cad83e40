package coordinator_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// movingQueue is the queue q in a simulated cluster without faults. Its record "acked" is acknowledged, and its
// record "leased" is leased.
type movingQueue struct {
	*world
	t       *testing.T
	u       *user
	receipt string
}

func withMovingQueue(t *testing.T, f func(t *testing.T, q *movingQueue)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(1, false, false)
		defer w.close()
		w.mu.Lock()
		w.calm = true
		w.mu.Unlock()
		w.withMoves()
		q := &movingQueue{world: w, t: t, u: w.user()}
		for _, value := range []string{"acked", "leased"} {
			w.append(&batch.Record{Value: []byte(value)})
			if q.receipt = q.claim()[0].Receipt; value == "acked" && !q.settle(ack) {
				t.Fatal("the ack was rejected")
			}
		}
		tasks.Pause(t.Context(), 2*time.Second) // the claim's attempt count is saved
		f(t, q)
	})
}

func (q *movingQueue) claim() []*quirev1.QueueRecord {
	q.t.Helper()
	m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 10, LeaseMs: 3_600_000}
	res, err := request[*quirev1.ClaimResponse](q.t.Context(), q.u, wire.TypeClaimRequest, m)
	if err != nil {
		q.t.Fatal(err)
	}
	return res.Records
}

// settle reports whether the last receipt was accepted.
func (q *movingQueue) settle(verdict quirev1.SettleRequest_Verdict) bool {
	m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: verdict, LeaseMs: 3_600_000, Receipts: []string{q.receipt}}
	res, err := request[*quirev1.SettleResponse](q.t.Context(), q.u, wire.TypeSettleRequest, m)
	return err == nil && len(res.Refused) == 0
}

func (q *movingQueue) move(store uint32) error {
	m := &peerpb.MoveReaderRequest{Topic: "t", Queue: "q", Store: store}
	_, err := request[*peerpb.MoveReaderResponse](q.t.Context(), q.u, node.TypeMoveReader, m)
	return err
}

func (q *movingQueue) mustMove(stores ...uint32) {
	q.t.Helper()
	for _, store := range stores {
		if err := q.move(store); err != nil {
			q.t.Fatal(err)
		}
	}
}

// onWrite calls f, with the world's lock held, before each write of a state in the first three stores is applied.
func (q *movingQueue) onWrite(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, name := range statestore.StateTopics()[:simBrokers] {
		q.caches[name].heard = func(key string, _ []byte) {
			if !strings.HasPrefix(key, string(statestore.BasePrefix(nil))) {
				f()
			}
		}
	}
}

// crashAll kills all brokers, calls f with the world's lock held, and restarts them.
func (q *movingQueue) crashAll(f func()) {
	q.mu.Lock()
	for _, b := range q.brokers {
		b.dead = true
	}
	f()
	q.mu.Unlock()
	var restarting sync.WaitGroup
	for at := range simBrokers {
		restarting.Go(func() { q.restart(at, true) })
	}
	restarting.Wait()
}

// snapshot returns the contents of the first three stores. The caller must hold the world's lock.
func (q *movingQueue) snapshot() (stores []map[string]kv.KeyValue) {
	for _, name := range statestore.StateTopics()[:simBrokers] {
		stores = append(stores, maps.Clone(q.caches[name].values))
	}
	return stores
}

// hostedValues returns the number of hosted values of the queue, including leftovers.
func (q *movingQueue) hostedValues() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, store := range q.snapshot() {
		if store[string(statestore.HostedKey(statestore.StatePrefix(statestore.QueueKind, simTopicID)))+"q"].Found {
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
			withMovingQueue(t, func(t *testing.T, q *movingQueue) {
				q.mustMove(move.from)
				writes := uint32(0)
				q.onWrite(func() {
					if writes++; writes == crashAfter {
						for _, b := range q.brokers {
							b.dead = true
						}
					}
				})
				if err := q.move(move.to); err == nil {
					t.Fatalf("move %v succeeded after %d writes", move, writes)
				}
				q.crashAll(func() {})
				kept, again := q.settle(quirev1.SettleRequest_VERDICT_EXTEND), q.claim()
				if kept != (crashAfter < move.writes) || kept && len(again) > 0 || !kept && (len(again) != 1 || string(again[0].Value) != "leased") {
					t.Errorf("move %v, crash after write %d: lease is valid = %v, redelivered %v", move, crashAfter, kept, again)
				}
				q.mu.Lock()
				defer q.mu.Unlock()
				if got := q.storeOf("q"); got != int(move.to) {
					t.Errorf("move %v, crash after write %d: the queue is in store %d", move, crashAfter, got)
				}
			})
		}
	}
}

// A backup copies the directory first and the other stores later, while the queue keeps moving.
func TestBackupDuringMovesKeepsQueue(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, q *movingQueue) {
		var history [][]map[string]kv.KeyValue
		q.onWrite(func() { history = append(history, q.snapshot()) })
		q.mustMove(1, 2, 1, 0, 1)
		q.onWrite(func() {})
		for first := range history {
			for _, later := range []int{first, (first + len(history)) / 2, len(history) - 1} {
				q.crashAll(func() {
					for number, from := range []int{first, later, max(first, later-3)} {
						q.caches[statestore.StateTopics()[number]].values = maps.Clone(history[from][number])
					}
				})
				m := &quirev1.DescribeQueueRequest{Topic: "t", Queue: "q"}
				if got, err := request[*quirev1.DescribeQueueResponse](t.Context(), q.u, wire.TypeDescribeQueueRequest, m); err != nil || got.Depth != 1 {
					t.Fatalf("directory of write %d with stores of write %d: %v, %v; want depth 1", first, later, got, err)
				}
			}
		}
	})
}

// The value that a move leaves behind is never served again, and is deleted in the end.
func TestLeftoverOfMoveIsIgnoredAndRemoved(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, q *movingQueue) {
		q.mustMove(1, 2)
		if !q.settle(ack) {
			t.Fatal("the receipt was rejected after two moves")
		}
		for _, stores := range [][]uint32{{1}, {0, 2}} {
			if q.mustMove(stores...); len(q.claim()) > 0 {
				t.Fatalf("an acknowledged record was redelivered after moves to %v", stores)
			}
		}
		for _, want := range []int{2, 1} {
			if tasks.Pause(t.Context(), 21*time.Minute); q.hostedValues() != want { // 60 sweeps
				t.Fatalf("found %d hosted values, want %d", q.hostedValues(), want)
			}
		}
	})
}

// The first write at a move's destination is applied only after the queue has been deleted and created again.
func TestLateArrivalDoesNotReviveDeletedQueue(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, q *movingQueue) {
		q.mustMove(1)
		q.mu.Lock()
		old := q.snapshot()[1]
		q.mu.Unlock()
		m := &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"}
		if _, err := request[*quirev1.DeleteReaderResponse](t.Context(), q.u, wire.TypeDeleteReaderRequest, m); err != nil || q.hostedValues() > 0 {
			t.Fatalf("deletion: %v, with %d hosted values left", err, q.hostedValues())
		}
		q.mu.Lock()
		for key, v := range old {
			if value, err := statestore.ParseValue(v.Value); err == nil && value.Role == statestore.Hosted {
				value.Generation *= 2 // its broker's clock was far ahead
				v.Value = value.Append(nil)
				q.caches[statestore.StateTopics()[1]].values[key] = v
			}
		}
		q.mu.Unlock()
		records := q.claim()
		if len(records) != 2 {
			t.Fatalf("the new queue delivered %d records, want 2", len(records))
		}
		q.receipt = records[0].Receipt
		if q.mustMove(1); !q.settle(ack) {
			t.Error("the new queue lost its lease by moving to the store of the deleted one")
		}
	})
}

func TestNothingMovesBeforeLevel7(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, q *movingQueue) {
		stores := func() (used []int) {
			tasks.Pause(t.Context(), 5*time.Second)
			q.mu.Lock()
			defer q.mu.Unlock()
			return slices.Sorted(slices.Values([]int{q.storeOf("q"), q.storeOf("r")}))
		}
		q.moves.Store(false)
		m := &quirev1.ClaimRequest{Topic: "t", Queue: "r"}
		if _, err := request[*quirev1.ClaimResponse](t.Context(), q.u, wire.TypeClaimRequest, m); err != nil {
			t.Fatal(err)
		}
		if err := q.move(1); err == nil || !slices.Equal(stores(), []int{0, 0}) {
			t.Errorf("before the upgrade: move = %v, stores %v", err, stores())
		}
		q.moves.Store(true)
		if used := stores(); used[0] == used[1] {
			t.Errorf("after the upgrade both queues are in store %d", used[0])
		}
	})
}

// hookedBroker pretends to be one of three nodes, and keeps the coordinator's hooks.
type hookedBroker struct {
	threeNodeBroker
	hooks *node.CoordinatorHooks
}

func (b hookedBroker) SetCoordinator(hooks node.CoordinatorHooks) {
	*b.hooks = hooks
	b.Broker.SetCoordinator(hooks)
}

func (b hookedBroker) BusyQueueRate() int { return b.Broker.BusyQueueRate() }

// Everything that reads stored states finds those outside the directory. A single broker, such as one restored from a
// cluster's backup, moves them back.
func TestMovedQueueIsMeasuredHeldAndDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, hooks, cfg := vfs.NewMem(), new(node.CoordinatorHooks), coordinator.Config{SweepEvery: time.Second}
		d := openAs(t, fs, 0, cfg, func(b *node.Broker) coordinator.Broker { return hookedBroker{threeNodeBroker{b}, hooks} })
		usage := func() uint64 {
			return d.StoredBytes(t.Context(), d.TopicsOf("default")) - d.Topics.StoredBytes(t.Context(), d.TopicsOf("default"))
		}
		d.leaseMany("key", 1000) // large enough to be stored as a difference
		tasks.Pause(t.Context(), 2*time.Second)
		ask[*peerpb.MoveReaderResponse](d, node.TypeMoveReader, &peerpb.MoveReaderRequest{Topic: "t", Queue: "q", Store: 2})
		id, _ := d.TopicID("t")
		if _, open, err := hooks.RetentionHolds(t.Context(), id); err != nil || len(open) == 0 {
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
		tasks.Pause(t.Context(), 3*time.Second)
		directory, _ := d.StateStore(t.Context(), statestore.Readers)
		key := append(statestore.StatePrefix(statestore.QueueKind, id), "q"...)
		entry, _ := directory.Get(t.Context(), key)
		if v, err := statestore.ParseValue(entry.Value); err != nil || v.Role != statestore.Resident || d.describe().Depth != 1000 {
			t.Errorf("on a single broker the queue has role %#x and depth %d, %v", v.Role, d.describe().Depth, err)
		}

		ask[*peerpb.MoveReaderResponse](d, node.TypeMoveReader, &peerpb.MoveReaderRequest{Topic: "t", Queue: "q", Store: 1})
		if err := d.Topics.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		tasks.Pause(t.Context(), 3*time.Second)
		host, _ := d.StateStore(t.Context(), statestore.StateTopics()[1])
		hosted, _ := host.Get(t.Context(), statestore.HostedKey(key))
		if entry, _ = directory.Get(t.Context(), key); entry.Found || hosted.Found {
			t.Errorf("after the topic's deletion: directory entry = %v, hosted state = %v", entry.Found, hosted.Found)
		}
	})
}
