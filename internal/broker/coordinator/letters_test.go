package coordinator_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// letterStores lists the stores that can hold dead letters in a test cluster.
var letterStores = []string{statestore.Dead, statestore.SideStore(0), statestore.SideStore(1), statestore.SideStore(2)}

func (op operation) writesLetters() bool { return op.write && slices.Contains(letterStores, op.topic) }

// letterKeys returns the number of keys in each of the letterStores that has any, apart from the pages of schedules.
func (c *cluster) letterKeys() map[string]int {
	counts := map[string]int{}
	pages := string(append(statestore.QueuePrefix(c.queueKey("q")), 's'))
	for _, name := range letterStores {
		if !c.KnowsStateStore(name) {
			continue
		}
		for key := range c.contents(name) {
			if !strings.HasPrefix(key, pages) {
				counts[name]++
			}
		}
	}
	return counts
}

// awaitLettersIn waits until only the given store has keys.
func (c *cluster) awaitLettersIn(store string) {
	c.t.Helper()
	eventually(c.t, "the move to "+store, func() bool {
		counts := c.letterKeys()
		return len(counts) == 1 && counts[store] > 0
	})
}

// rejectAll turns new records into dead letters, and returns the IDs of all dead letters by their values.
func (w *worker) rejectAll(values ...string) map[string]string {
	w.c.t.Helper()
	w.c.produce("t", values...)
	w.process(values, func(r *quirev1.QueueRecord) bool { return w.settle(reject, r) })
	return w.letters()
}

// letters returns the IDs of the dead letters by their values, which must be distinct.
func (w *worker) letters() map[string]string {
	w.c.t.Helper()
	ids := map[string]string{}
	for m := (&quirev1.ListDeadLettersRequest{Topic: "t", Queue: "q", Limit: 3}); ; {
		page := mustRetry[*quirev1.ListDeadLettersResponse](w.c, wire.TypeListDeadLettersRequest, m)
		for _, l := range page.Letters {
			if ids[string(l.Record.Value)] != "" {
				w.c.t.Fatalf("%s is listed twice", l.Record.Value)
			}
			ids[string(l.Record.Value)] = l.Id
		}
		if m.After = page.Next; m.After == "" {
			return ids
		}
	}
}

func (w *worker) wantLetters(want map[string]string) {
	w.c.t.Helper()
	eventually(w.c.t, fmt.Sprint("a count of ", len(want)), func() bool { return w.describe().Dead == uint64(len(want)) })
	if got := w.letters(); !maps.Equal(got, want) {
		w.c.t.Fatalf("dead letters = %v, want %v", got, want)
	}
}

// settleLetter redrives or discards a dead letter, and removes it from ids.
func (w *worker) settleLetter(ids map[string]string, value string, redrive bool) {
	w.c.t.Helper()
	m := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{ids[value]}, Redrive: redrive}
	mustRetry[wire.Message](w.c, wire.TypeSettleDeadLettersRequest, m)
	delete(ids, value)
	clear(w.settled) // redriven jobs keep their IDs
}

// moveLettersToSharedStore leaves the queue as a release without side stores would have.
func (c *cluster) moveLettersToSharedStore() {
	c.t.Helper()
	c.crashAndRewriteState(func(s *rq.State) { s.Letters = rq.LetterStores{} })
	for key, value := range c.contents(statestore.SideStore(0)) {
		c.write(statestore.Dead, []byte(key), value)
		c.write(statestore.SideStore(0), []byte(key), nil)
	}
}

// write sets a key of a state store, or deletes it if value is nil.
func (c *cluster) write(store string, key, value []byte) {
	c.t.Helper()
	if err := c.store(store).Write(kv.Change{Key: key, Value: value}); err != nil {
		c.t.Fatal(err)
	}
}

// crashAndRewriteState restarts all nodes, and changes the stored state of the queue.
func (c *cluster) crashAndRewriteState(change func(*rq.State)) {
	c.t.Helper()
	c.crashAndHeal()
	c.rewriteState(change)
}

// rewriteState changes the stored state of the queue, which must be in the first store.
func (d *session) rewriteState(change func(*rq.State)) {
	d.t.Helper()
	key := append(statestore.StatePrefix(statestore.QueueKind, d.topicID("t")), 'q')
	store, err := d.StateStore(d.t.Context(), statestore.Readers)
	d.check(err)
	v, err := store.Get(d.t.Context(), key)
	d.check(err)
	for header := range v.Value {
		if s, err := rq.Load(v.Value[header:], 1, 0); err == nil {
			change(s)
			d.check(store.Write(kv.Change{Key: key, Value: s.Store(slices.Clone(v.Value[:header]), 1, s.StoredAt)}))
			return
		}
	}
	d.t.Fatal("the stored value has no state")
}

func TestDeadLettersFollowTheirQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := newWorker(c)
		ids := w.rejectAll("a", "b", "c", "d", "e")
		c.moveLettersToSharedStore()
		w.wantLetters(ids)
		c.awaitLettersIn(statestore.SideStore(c.storeOf("q")))
		w.wantLetters(ids)

		w.settleLetter(ids, "a", true)
		c.mustMove(2)
		c.awaitLettersIn(statestore.SideStore(2))
		c.drop(func(op operation) bool { return slices.Contains(letterStores[:3], op.topic) })
		w.ackAll("a")
		w.wantLetters(ids)
		c.heal()

		w.shardQueue()
		ids = w.rejectAll(oneEach('f', "")...)
		c.awaitLettersIn(statestore.SideStore(0))
		if w.wantLetters(ids); len(ids) != 7 {
			t.Errorf("dead letters = %v, want 7", ids)
		}
		mustRetry[wire.Message](c, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
		if left := c.letterKeys(); len(left) > 0 {
			t.Errorf("the deleted queue has left %v", left)
		}
	})
}

func TestDeadLetterMigrationSurvivesEachFault(t *testing.T) {
	withEachFault(t, func(_ *testing.T, r faultRun) {
		w := newWorker(r.cluster)
		ids := w.rejectAll("a", "b", "c", "d")
		_ = r.move(1) // the fault may interrupt the move
		w.settleLetter(ids, "a", true)
		_ = r.move(2)
		w.settleLetter(ids, "b", true)
		w.settleLetter(ids, "c", false)
		virtual.Sleep(2 * time.Second)
		w.ackAll("a", "b")
		_ = r.move(0)
		virtual.Sleep(2 * time.Second)
		r.finish()
		w.wantLetters(ids)
		w.ackAll()
	})
}

func TestShardsKeepDeadLettersDuringMigration(t *testing.T) {
	withEachFault(t, func(_ *testing.T, r faultRun) {
		w := newWorker(r.cluster)
		first, second := oneEach('a', "1"), oneEach('a', "2")
		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "none"))
		_ = r.move(2) // the fault may interrupt the move
		ids := w.rejectAll(first...)
		w.shardQueue() // returns the queue to the first store
		w.settleLetter(ids, first[2], true)
		w.ackAll(first[2])
		ids = w.rejectAll(second...)
		virtual.Sleep(2 * time.Second)
		r.finish()
		if w.wantLetters(ids); len(ids) != 5 {
			r.t.Errorf("dead letters = %v, want 5", ids)
		}
		r.awaitLettersIn(statestore.SideStore(0))
		w.ackAll()
	})
}

func TestShardsCountRedrivenJobsAfterCrash(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := newWorker(c)
		w.shardQueue()
		values := oneEach('a', "")
		ids, redriven := w.rejectAll(values...), string(statestore.QueuePrefix(c.queueKey("q")))+"r"
		c.intercept(func(op operation) error {
			if !op.write && strings.HasPrefix(string(op.key), redriven) {
				<-time.After(300 * time.Millisecond) // the shards find the records later than they could save their states
			}
			op.apply()
			return nil
		})
		for _, value := range values {
			w.settleLetter(ids, value, true)
		}
		c.crash()
		if q := w.describe(); q.Depth != 3 || q.Dead != 0 {
			t.Errorf("depth = %d with %d dead letters, want 3 and 0", q.Depth, q.Dead)
		}
	})
}

// withStalledMove moves a queue from store 0 to store 2, and calls f once the mover has executed a matching operation. That
// operation returns when f does.
func withStalledMove(c *cluster, matches func(operation) bool, f func()) {
	var stalled atomic.Bool
	resume := make(chan struct{})
	c.intercept(func(op operation) error {
		if op.apply(); matches(op) && stalled.CompareAndSwap(false, true) {
			<-resume
		}
		return nil
	})
	c.mustMove(2)
	defer close(resume)
	eventually(c.t, "the mover", stalled.Load)
	f()
}

func TestMoveDoesNotBringBackAcknowledgedRedrive(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := newWorker(c)
		ids := w.rejectAll("a")
		c.mustMove(0)
		prefix, moverHasRead := statestore.QueuePrefix(c.queueKey("q")), make(chan struct{})
		readsInbox := func(op operation) bool { return !op.write && len(op.key) > len(prefix)+1 && op.key[len(prefix)] == 'r' }
		c.drop(readsInbox)
		w.settleLetter(ids, "a", true)
		release := sync.OnceFunc(func() { close(moverHasRead) })
		defer release()
		withStalledMove(c, func(op operation) bool {
			if readsInbox(op) && len(op.key) < len(prefix)+16 {
				<-moverHasRead // the queue must not take the job in earlier
			}
			return readsInbox(op) && len(op.key) > len(prefix)+16 && op.topic == statestore.SideStore(0)
		}, func() {
			release()
			if !c.confirms(ack, c.await(1)[0]) {
				t.Error("the ack failed")
			}
			c.awaitEmptyInbox()
		})
		c.crashAndHeal()
		if c.want(c.claim(1, 0)); len(c.letterKeys()) > 0 {
			t.Errorf("keys are left: %v", c.letterKeys())
		}
	})
}

func TestDelayedDeletionOfMoveSparesReturnedLetter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := newWorker(c)
		ids := w.rejectAll("a")
		c.mustMove(0)
		c.awaitLettersIn(statestore.SideStore(0))
		var late atomic.Pointer[operation]
		c.intercept(func(op operation) error {
			if op.writesTo(statestore.SideStore(0)) {
				late.Store(&op)
				return errLost
			}
			op.apply()
			return nil
		})
		c.mustMove(2)
		eventually(t, "the deletion", func() bool { return late.Load() != nil })
		w.wantLetters(ids) // it is in both stores
		c.mustMove(0)
		c.heal()
		c.awaitLettersIn(statestore.SideStore(0))
		late.Load().apply()
		if got := w.letters(); !maps.Equal(got, ids) {
			t.Errorf("dead letters = %v, want %v", got, ids)
		}
	})
}

func TestDeadLetterCountIsExactAfterCrash(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := newWorker(c)
		ids := w.rejectAll("a", "b", "c")
		virtual.Sleep(3 * time.Second)
		c.drop(func(op operation) bool {
			return op.write && !op.writesLetters() && c.letterKeys()[statestore.SideStore(c.storeOf("q"))] < 3
		})
		_, _ = c.Handle(t.Context(), wire.TypeSettleDeadLettersRequest, &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{ids["a"]}})
		c.crashAndHeal()
		if dead := w.describe().Dead; dead != 2 {
			t.Errorf("the count is %d, want 2", dead)
		}
	})
}

func TestRecordThatDiesAgainAfterResetCountsOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		newWorker(c).rejectAll("a")
		mustRetry[wire.Message](c, wire.TypeResetQueueRequest, &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Id: 1})
		virtual.Sleep(3 * time.Second)
		c.settle(reject, c.await(1)...)
		virtual.Sleep(35 * time.Second)
		if dead := c.describe().Dead; dead != 1 {
			t.Errorf("the count is %d, want 1", dead)
		}
	})
}

func TestRestoredQueueFindsLettersThatMovedDuringBackup(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := newWorker(c)
		ids := w.rejectAll("a", "b")
		virtual.Sleep(3 * time.Second)
		states := c.snapshot()
		c.mustMove(2)
		c.awaitLettersIn(statestore.SideStore(2))
		c.crash()
		for number, contents := range states {
			c.restore(number, contents)
		}
		c.epoch.Add(2 * catalog.MinRestoreEpochs)
		c.crash()
		w.wantLetters(ids)
	})
}

func TestSweepErasesSideStoresOfDeletedTopic(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		// No queue has this key, as after a write that was in flight while its queue was deleted.
		orphan := kv.Change{Key: append(statestore.QueuePrefix(c.queueKey("gone")), 0), Value: []byte("secret")}
		if err := c.store(statestore.SideStore(2)).Write(orphan); err != nil {
			t.Fatal(err)
		}
		newWorker(c).rejectAll("a")
		if err := c.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		if swept, err := c.nodes[0].Load().coordinator.SweepDeleted(t.Context()); !swept || err != nil {
			t.Fatalf("swept = %v: %v", swept, err)
		}
		if left := c.letterKeys(); len(left) > 0 {
			t.Errorf("keys are left: %v", left)
		}
	})
}
