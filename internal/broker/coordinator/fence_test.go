package coordinator_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// storesValue reports whether op is a fenced write that stores a value.
func (op operation) storesValue() bool {
	return op.writesLetters() && slices.ContainsFunc(op.ops, func(w leader.KeyWrite) bool { return w.Value != nil })
}

// lateWrites holds back the first write of each kind to each of the letterStores. Its writer gets an unknown outcome.
type lateWrites struct {
	c     *cluster
	crash bool
	// prefix starts the keys of queue q.
	prefix []byte
	mu     sync.Mutex
	held   map[string]operation
}

// delayWrites starts to hold back writes. If crash is set, all nodes crash at each of them, and so never retry it.
func (c *cluster) delayWrites(crash bool) *lateWrites {
	l := &lateWrites{c: c, crash: crash, prefix: statestore.QueuePrefix(c.queueKey("q")), held: map[string]operation{}}
	c.intercept(func(op operation) error {
		if !op.writesLetters() || !l.hold(op) {
			op.apply()
			return nil
		}
		if crash {
			c.crash()
		}
		return errLost
	})
	return l
}

func (l *lateWrites) hold(op operation) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	kind := op.topic + ": " + l.kindOf(op)
	_, seen := l.held[kind]
	if !seen {
		l.held[kind] = op
	}
	return !seen
}

// kindOf describes the last change of a write.
func (l *lateWrites) kindOf(op operation) string {
	for _, w := range slices.Backward(op.ops) {
		if w.Change == leader.KeyCheck {
			continue
		}
		key, overflow := bytes.CutPrefix(w.Key, statestore.OverflowKey(nil))
		key = bytes.TrimPrefix(key, l.prefix)
		what := map[byte]string{0: "letter", 'r': "redriven job", 's': "page", 'f': "fence"}[key[0]]
		switch {
		case bytes.HasPrefix(key, []byte("redrive")):
			what = "marker"
		case overflow:
			what = "value of " + what
		}
		switch {
		case w.Change == leader.KeyPut:
			return "put " + what
		case op.storesValue():
			return "replace " + what
		case w.IfVersion != "":
			return "delete moved " + what
		}
		return "delete " + what
	}
	return "unfenced"
}

// arriveInAnHour is like arrive, after an hour. That is slow to simulate, so a short test run waits only a minute after crashes.
func (l *lateWrites) arriveInAnHour(when string, want ...string) {
	l.c.t.Helper()
	if l.crash {
		virtual.Sleep(testscale.Pick(time.Minute, time.Hour))
	} else {
		virtual.Sleep(time.Hour)
	}
	l.arrive(when, want...)
}

// arrive applies all held writes, and checks that they change nothing. They must include the wanted kinds.
func (l *lateWrites) arrive(when string, want ...string) {
	c := l.c
	c.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	kinds := slices.Sorted(maps.Keys(l.held))
	for _, kind := range want {
		if !slices.ContainsFunc(kinds, func(k string) bool { return strings.HasSuffix(k, kind) }) {
			c.t.Errorf("%s, %q is not among the delayed writes %q", when, kind, kinds)
		}
	}
	before := c.recordVersions()
	for _, kind := range kinds {
		l.held[kind].apply()
		if after := c.recordVersions(); !maps.Equal(before, after) {
			c.t.Fatalf("%s, the late write %q has changed the keys from %q to %q", when, kind, before, after)
		}
	}
}

// recordVersions returns the versions of all keys in the letterStores, including reservations.
func (c *cluster) recordVersions() map[string]string {
	versions := map[string]string{}
	for _, name := range letterStores {
		if !c.KnowsStateStore(name) {
			continue
		}
		page, err := c.store(name).ScanSizes(context.Background(), nil, nil, 1000)
		if err != nil {
			c.t.Error(err)
		}
		for _, v := range page.Items {
			versions[name+" "+string(v.Key)] = v.Version
		}
	}
	return versions
}

func (c *cluster) wantNoRecords(when string) {
	c.t.Helper()
	if left := c.recordVersions(); len(left) > 0 {
		c.t.Fatalf("%s, keys are left: %q", when, left)
	}
}

// deleteQueue deletes queue q. A retry after a fault may find it deleted already.
func (c *cluster) deleteQueue() {
	c.t.Helper()
	_, err := retry[wire.Message](c, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
	if err != nil && status.CodeOf(err) != status.ReaderNotFound {
		c.t.Fatal(err)
	}
}

// catchUp loads the queue again after each crash, until it has finished its background work.
func (w *worker) catchUp() {
	for range 12 {
		w.describe()
		<-time.After(3 * time.Second)
	}
}

// exercise makes the queue write each kind of key. It leaves dead letters, whose IDs it returns.
func (w *worker) exercise() map[string]string {
	redriven, discarded := oneEach('a', "1"), oneEach('a', "2")
	ids := w.rejectAll(slices.Concat(redriven, discarded, oneEach('a', "3"))...)
	for i := range redriven {
		w.settleLetter(ids, redriven[i], true)
		w.settleLetter(ids, discarded[i], false)
	}
	w.c.produceDelayed(20*time.Second, "later")
	w.ackAll(append(redriven, "later")...)
	w.catchUp()
	return ids
}

// withDelayedWrites runs f with writers that retry, and with writers that crash. Every record has an overflow value.
func withDelayedWrites(t *testing.T, f func(*cluster, *worker, *lateWrites)) {
	for name, crash := range map[string]bool{"retried": false, "crashed": true} {
		t.Run(name, func(t *testing.T) {
			withConfiguredCluster(t, coordinator.Config{MaxStored: 1}, func(_ *testing.T, c *cluster) {
				w := newWorker(c)
				w.ackAll()
				c.mustMove(0)
				f(c, w, c.delayWrites(crash))
			})
		})
	}
}

var ordinaryWrites = []string{
	"delete fence", "put letter", "put value of letter", "delete letter", "put marker", "put value of redriven job", "replace letter",
	"delete redriven job", "put page", "delete page",
}

// The write is still in flight, so only the deletion can raise the fence.
func TestDeletionStopsWriteInFlight(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		job := c.lease("a")
		await, release := c.holdFirst(operation.storesValue)
		c.settle(reject, job)
		await()
		c.deleteQueue()
		release()
		virtual.Sleep(time.Second)
		c.wantNoRecords("after the deletion")
	})
}

// The write is still in flight, so only the new coordinator can raise the fence.
func TestMoveStopsWriteInFlight(t *testing.T) {
	for name, write := range map[string]func(*cluster){
		"dead letter": func(c *cluster) { c.settle(reject, c.lease("a")) },
		"page":        func(c *cluster) { c.retryAfter(time.Hour, c.lease("a")) },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.wantAll()
				c.mustMove(0)
				await, release := c.holdFirst(operation.storesValue)
				write(c)
				await()
				c.mustMove(1)
				newWorker(c).catchUp()
				before := c.recordVersions()
				release()
				virtual.Sleep(time.Second)
				if after := c.recordVersions(); len(before) == 0 || !maps.Equal(before, after) {
					t.Errorf("the late write has changed the keys from %q to %q", before, after)
				}
			})
		})
	}
}

func TestLateWriteYieldsToOwnerThatRaisesNoFence(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.level.Store(int32(feature.Floor))
		job := c.lease("a")
		var late atomic.Pointer[operation]
		c.drop(func(op operation) bool {
			if op.storesValue() {
				late.CompareAndSwap(nil, &op)
			}
			return late.Load() != nil
		})
		c.settle(reject, job)
		eventually(t, "the write of the dead letter", func() bool { return late.Load() != nil })

		// An owner of the previous level stores the dead letter, and discards it.
		op := late.Load()
		for _, value := range [][]byte{[]byte("letter"), nil} {
			if err := c.store(op.topic).Write(kv.Change{Key: op.key, Value: value}); err != nil {
				t.Fatal(err)
			}
		}
		op.apply()
		c.wantNoRecords("after the late write")
	})
}

func TestQueueBesideOlderOwnersMovesAndLeavesNothing(t *testing.T) {
	withConfiguredCluster(t, coordinator.Config{MaxStored: 1}, func(_ *testing.T, c *cluster) {
		c.level.Store(int32(feature.Floor))
		w := newWorker(c)
		ids := w.exercise()
		c.mustMove(2)
		c.awaitLettersIn(statestore.SideStore(2))
		w.wantLetters(ids)
		c.deleteQueue()
		c.wantNoRecords("after the deletion")
	})
}

func TestInterruptedDeletionLeavesWholeQueueOrNone(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produce("t", "a")
		c.produceDelayed(24*time.Hour, "b")
		for crashAt, finished := int64(1), false; !finished; crashAt++ {
			c.settle(reject, c.await(1)...)
			c.readAll()
			c.mustMove(uint32(crashAt % 2)) // hosted states and resident ones are deleted in different ways
			virtual.Sleep(3 * time.Second)
			var writes atomic.Int64
			c.intercept(func(op operation) error {
				if op.write && writes.Add(1) >= crashAt {
					return errLost
				}
				op.apply()
				return nil
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := c.Handle(ctx, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
			cancel()
			finished = err == nil
			c.crashAndHeal()

			peek := &quirev1.PeekQueueRequest{Topic: "t", Queue: "q", Delayed: true}
			switch _, err := retry[wire.Message](c, wire.TypePeekQueueRequest, peek); {
			case status.CodeOf(err) == status.ReaderNotFound:
			case err != nil || finished || len(c.dead()) != 1 || len(c.peekAll(true)) != 1:
				t.Fatalf("after a crash at write %d, the queue exists without all of its jobs: %v", crashAt, err)
			default:
				c.deleteQueue()
			}
			c.wantNoRecords(fmt.Sprint("after a crash at write ", crashAt))
		}
	})
}

func TestDeletionContinuesOnceItsStoreResponds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		newWorker(c).rejectAll("a")
		c.drop(operation.writesLetters)
		c.wantError(wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"}, status.Unknown)
		c.heal()
		virtual.Sleep(10 * time.Second)
		c.wantNoRecords("after the outage")
		c.wantError(wire.TypeDescribeQueueRequest, &quirev1.DescribeQueueRequest{Topic: "t", Queue: "q"}, status.ReaderNotFound)
	})
}

func TestFencedWriteMayExceedAtomicGroup(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		store := c.store(statestore.SideStore(0)).Behind(statestore.NewFence(c.queueKey("q")), func(context.Context) error { return nil })
		changes := []kv.Change{{Key: []byte("small"), Value: make([]byte, 60<<10)}, {Key: []byte("large"), Value: make([]byte, record.MaxValueBound)}}
		for i := range leader.MaxAtomicOps {
			changes = append(changes, kv.Change{Key: fmt.Append(nil, i), Value: []byte{1}})
		}
		if err := store.Write(t.Context(), changes...); err != nil {
			t.Fatal(err)
		}
		if n, err := store.Count(t.Context(), nil); n != len(changes) || err != nil {
			t.Errorf("the store has %d of %d keys: %v", n, len(changes), err)
		}
	})
}

func TestQueueOnFullDiskStoresDeadLettersAndIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{Capacity: 6 << 20})
		b, err := node.Open(node.Config{
			Dir: "d", FS: disk, Store: storage.Config{JournalFileBytes: 128 << 10, JournalFiles: 2, BallastReserve: 128 << 10, MinFreeBytes: 2 << 20},
		})
		if err != nil {
			t.Fatal(err)
		}
		d := &session{t: t, host: hostOf(b), Coordinator: b.Coordinator}
		defer d.close()
		d.create("t")
		if _, err := b.Tenants.CreateTopic(t.Context(), "c", catalog.Cache, nil); err != nil {
			t.Fatal(err)
		}
		d.produce("t", "a", "b")
		jobs := d.all()
		d.settle(reject, jobs[0])
		virtual.Sleep(time.Second)
		written := make(chan error, 1)
		for n := 0; status.CodeOf(err) != status.DiskFull; n++ {
			b.Keys.WriteKey(leader.KeyWrite{Topic: "c", Key: fmt.Append(nil, n), Value: make([]byte, 8<<10)}, func(_ kv.KeyResult, err error) { written <- err })
			if err = <-written; err != nil && status.CodeOf(err) != status.DiskFull {
				t.Fatal(err)
			}
		}

		d.settle(reject, jobs[1])
		eventually(t, "two dead letters", func() bool { return len(d.dead()) == 2 })
		ask[wire.Message](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
		d.awaitEmpty(statestore.Readers, statestore.SideStore(0))
	})
}
