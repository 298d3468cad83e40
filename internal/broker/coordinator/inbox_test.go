package coordinator_test

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// oldJobs describes delayed jobs that are stored under keys of their own, as releases before runs stored them.
type oldJobs struct {
	keys    [][]byte
	entries []schedule.Entry
	end     cursors.Cursor
}

// storeUnderKeys copies all records of the topic, which must be delayed, to such keys.
func (d *session) storeUnderKeys() (old oldJobs) {
	d.t.Helper()
	prefix := statestore.QueuePrefix(append(statestore.StatePrefix(statestore.QueueKind, d.topicID("t")), 'q'))
	var changes []kv.Change
	for start, atEnd := (logreader.Start{}), false; !atEnd; {
		read, err := d.Fetch(d.t.Context(), logreader.FetchRequest{Topic: "t", Start: start})
		d.check(err)
		old.end, err = cursors.Decode(read.Cursor)
		d.check(err)
		d.check(read.Each(new(batch.Reader), func(v *batch.View, _ int) error {
			p, key := keyindex.Place{Range: old.end.Entries[0].Place.Range, Offset: v.Offset}, slices.Clone(prefix)
			for _, n := range []uint64{uint64(v.NotBefore), uint64(p.Range), uint64(p.Offset)} {
				key = binary.BigEndian.AppendUint64(key, n)
			}
			value, err := (&quirev1.QueueRecord{Key: v.Key, Value: v.Value, AppendTimeUs: int64(v.AppendTime)}).MarshalVT()
			changes, old.keys = append(changes, kv.Change{Key: key, Value: value}), append(old.keys, key)
			old.entries = append(old.entries, schedule.Entry{Place: p, Position: schedule.Position{Due: v.NotBefore}})
			return err
		}))
		start, atEnd = logreader.Start{Kind: logreader.StartCursor, Cursor: read.Cursor}, read.AtEnd
		read.Release()
	}
	store, err := d.StateStore(d.t.Context(), statestore.Schedule)
	d.check(err)
	d.check(store.Write(changes...))
	return old
}

func (d *session) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// state returns the change that gives the jobs to an empty queue. The first of them are open, and have been delivered once.
func (old oldJobs) state(open int) func(*rq.State) {
	return func(s *rq.State) {
		s.Ingest(1, rq.FetchResult{Next: old.end})
		s.Schedule.Migrated, s.Scheduled = false, uint64(len(old.keys))
		s.Schedule.OpenKeyed(1, math.MaxInt64, old.entries, open)
		s.Claim(1, open, time.Minute, func(keyindex.Place) bool { return true })
	}
}

// downgrade restarts the nodes with a queue of an older release, which has read the whole topic.
func (c *cluster) downgrade(open int) oldJobs {
	c.t.Helper()
	c.set("max-attempts", "5")
	old := c.storeUnderKeys()
	c.crashAndRewriteState(old.state(open))
	return old
}

// inboxKeys returns the number of keys in the inbox, including their overflow and index entries.
func (c *cluster) inboxKeys() (n int) {
	redriven := append(statestore.QueuePrefix(c.queueKey("q")), 'r')
	for _, name := range letterStores {
		for key := range c.contents(name) {
			if bytes.Contains([]byte(key), redriven) {
				n++
			}
		}
	}
	return n + len(c.contents(statestore.Schedule))
}

func (c *cluster) awaitEmptyInbox() {
	c.t.Helper()
	eventually(c.t, "an empty inbox", func() bool { return c.inboxKeys() == 0 })
}

func TestRedriveReturnsWithJobsInRunsAndAckOnlySavesState(t *testing.T) {
	for _, sharded := range []bool{false, true} {
		withCluster(t, func(t *testing.T, c *cluster) {
			w, values := newWorker(c), oneEach('a', "")
			if sharded {
				w.shardQueue()
			}
			w.rejectAll(values...)
			c.redrive(c.redriveOfAll())
			if q := c.describe(); q.Depth != 3 || q.Counts.Ready != 3 || q.Dead != 0 {
				t.Errorf("after the redrive: %v", q)
			}
			c.awaitEmptyInbox()
			c.drop(operation.writesLetters)
			for i, job := range c.wantAll(values...) {
				if !job.Redriven || !c.confirms(ack, job) || c.describe().Depth != uint64(2-i) {
					t.Errorf("after the ack of %v: %v", job, c.describe())
				}
			}
			c.crashAndHeal()
			c.wantAll()
		})
	}
}

func TestRedrivenJobIsDeliveredOnceAfterEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		w := newWorker(r.cluster)
		ids := w.rejectAll("a", "b")
		r.send(wire.TypeSettleDeadLettersRequest,
			&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{ids["a"], ids["b"]}, Redrive: true})
		clear(w.settled)
		w.ackAll("a", "b")
		virtual.Sleep(2 * time.Second)
		r.finish()
		w.ackAll()
		if jobs := w.claim(); len(jobs) > 0 || len(w.letters()) > 0 {
			t.Errorf("the jobs %v and the dead letters %v are left", jobs, w.letters())
		}
		r.awaitEmptyInbox()
	})
}

func TestRedrivenKeyThatOutlivesItsJobIsNotDelivered(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.reject(c.lease("a"))
		redriven := append(statestore.QueuePrefix(c.queueKey("q")), 'r')
		var scanned atomic.Bool
		c.drop(func(op operation) bool {
			ofInbox := bytes.HasPrefix(op.key, redriven)
			if ofInbox && !op.write && c.inboxKeys() > 0 {
				scanned.Store(true)
			}
			return ofInbox && op.write && scanned.Load()
		})
		c.redrive(m)
		if c.settle(ack, c.wantAll("a")...); c.inboxKeys() == 0 {
			t.Fatal("the key was deleted")
		}
		c.crashAndHeal()
		c.wantAll()
		c.awaitEmptyInbox()
	})
}

func TestKeyIsDeletedOnlyAfterItsRunIsInStoredState(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Second, "a")
		c.downgrade(0)
		c.drop(func(op operation) bool { return op.writesQueueState() && len(c.pageKeys(0)) > 0 })
		c.describe()
		if c.crashAndHeal(); c.inboxKeys() != 1 || len(c.pageKeys(0)) == 0 {
			t.Errorf("%d keys and %d pages are stored", c.inboxKeys(), len(c.pageKeys(0)))
		}
		c.wantAll("a")
	})
}

func TestRedriveWritesIndexEntryOnlyBesideOlderNodes(t *testing.T) {
	for level, keys := range map[feature.Level]int{feature.Floor: 2, feature.Latest: 1} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.level.Store(int32(level))
			m := c.reject(c.lease("a"))
			redriven := append(statestore.QueuePrefix(c.queueKey("q")), 'r')
			c.drop(func(op operation) bool { return !op.write && bytes.HasPrefix(op.key, redriven) })
			if c.redrive(m); c.inboxKeys() != keys {
				t.Errorf("at level %d, the redrive has written %d keys, want %d", level, c.inboxKeys(), keys)
			}
			c.heal()
			c.want(c.await(1), "a/1")
			c.awaitEmptyInbox()
		})
	}
}

func TestJobRequestTakesRedrivenJobIn(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		ids := c.enqueue(0, "a", "b")
		m := c.reject(c.await(2)...)
		redriven := append(statestore.QueuePrefix(c.queueKey("q")), 'r')
		c.drop(func(op operation) bool { return !op.write && bytes.HasPrefix(op.key, redriven) })
		c.redrive(m)
		if q := c.describe(); q.Depth != 2 || q.Holds.GetUnreadable() != 2 {
			t.Errorf("while the inbox cannot be read: %v", q)
		}
		c.heal()
		c.wantJob(showJob, ids[0], "waiting redriven")
		c.wantJob(cancelJob, ids[0], "done canceled")
		c.wantAll("b")
	})
}

func TestCancelCoversJobThatIsRedrivenAfterReset(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		id := c.enqueue(0, "a")[0]
		m := c.reject(c.await(1)...)
		c.resetQueue(1, false)
		c.wantAll("a")
		c.redrive(m)
		c.wantJob(cancelJob, id, "done canceled")
		c.wantAll()
		if q := c.describe(); q.Depth != 0 {
			t.Errorf("after the cancellation: %v", q)
		}
	})
}

func TestDelayedJobsOfOlderReleaseMoveIntoRuns(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Second, "retried", "done")
		c.produceDelayed(2*time.Minute, "a", "b", "c")
		c.downgrade(2)
		// The keys cannot be deleted yet, and the next coordinator must not deliver them.
		c.drop(func(op operation) bool { return op.writesTo(statestore.Schedule) })
		jobs := c.all()
		c.want(jobs, "retried/2", "done/2")
		c.retryAfter(time.Minute, jobs[0])
		if c.settle(ack, jobs[1]); c.describe().Depth != 4 || len(c.peekAll(true)) != 4 {
			t.Errorf("after the ack: %v", c.describe())
		}
		c.crashAndHeal()
		c.wantAll()
		if c.awaitEmptyInbox(); !c.stores("retried") {
			t.Error("the retry has not moved into a run")
		}
		virtual.Sleep(2 * time.Minute)
		jobs = c.all()
		c.want(jobs, "retried/3", "a/1", "b/1", "c/1")
		c.settle(ack, jobs...)

		// From now on, the queue does not depend on the store of those keys.
		c.produceDelayed(20*time.Second, "d")
		virtual.Sleep(10 * time.Second)
		c.crash()
		c.drop(func(op operation) bool { return op.topic == statestore.Schedule })
		c.readAll()
		c.want(c.await(1), "d/1")
	})
}

func TestDelayedJobsOfOlderReleaseSurviveEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		faulty := r.interceptor.Swap(nil) // the faults start with the upgrade
		r.produceDelayed(time.Second, "open", "due")
		due := time.Now().Add(30 * time.Second)
		r.produceDelayed(time.Until(due), "a", "b")
		r.downgrade(1)
		r.interceptor.Store(faulty)
		w := newWorker(r.cluster)
		w.process([]string{"open", "due", "a", "b"}, func(job *quirev1.QueueRecord) bool {
			if len(job.Value) == 1 && time.Now().Before(due) {
				t.Errorf("%s is delivered %v early", job.Value, time.Until(due))
			}
			return w.settle(ack, job)
		})
		r.finish()
		w.ackAll()
		r.awaitEmptyInbox()
		r.wantNoPages()
	})
}

func TestDelayedJobsOfOlderReleaseCanBeControlled(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		ids := c.enqueue(time.Minute, "canceled", "run", "due")
		c.downgrade(0)
		c.wantJob(showJob, ids[0], "delayed")
		c.wantJob(cancelJob, ids[0], "done canceled")
		c.wantJob(runJob, ids[1], "waiting")
		c.crashAndHeal()
		c.settle(ack, c.wantAll("run")...)
		virtual.Sleep(time.Minute)
		c.want(c.await(10), "due/1")
		c.wantAll()
	})
}

func TestDueJobsOfOlderReleaseAreDeliveredWithoutSpaceForRuns(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Second, "a", "b")
		c.produceDelayed(time.Minute, "c")
		c.downgrade(0)
		c.intercept(func(op operation) error {
			if op.writesLetters() {
				return status.New(status.DiskFull, "the disk is full and its reserve is used up")
			}
			op.apply()
			return nil
		})
		c.settle(ack, c.wantAll("a", "b")...)
		eventually(t, "the deletion of the finished jobs' keys", func() bool { return len(c.contents(statestore.Schedule)) == 1 })
		if q := c.describe(); q.Depth != 1 || q.OverQuota != 1 {
			t.Errorf("while the last job is not due: %v", q)
		}
		virtual.Sleep(90 * time.Second)
		c.settle(ack, c.wantAll("c")...)
		c.crashAndHeal()
		c.wantAll()
		c.awaitEmptyInbox()
	})
}

func TestShardsTakeInOnlyTheirOwnKeys(t *testing.T) {
	for _, order := range []string{"none", "key"} {
		withCluster(t, func(t *testing.T, c *cluster) {
			want := oneEach('a', "")
			c.set("order", order)
			c.produceDelayed(time.Minute, want...)
			c.downgrade(0)
			c.drop(func(op operation) bool { return op.topic == statestore.Schedule })
			w := newWorker(c)
			w.shardQueue()
			c.heal()
			virtual.Sleep(time.Minute)
			w.ackAll(want...)
			c.wantAll()
			c.awaitEmptyInbox()
		})
	}
}

func TestUnloadedQueueOfOlderReleaseShowsOverdueJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.set("order", "none")
		d.manyLater(40, 7*24*time.Hour)
		d.manyLater(5, time.Hour)
		change := d.storeUnderKeys().state(0)
		d.restartWithQueueState(fs, func(s *rq.State) *rq.State { change(s); return s }).close()
		d = openWith(t, fs, 80*time.Minute, coordinator.Config{})
		if g := d.gauges(); g["quire_queue_ready_records"] != 5 || g["quire_queue_delayed_records"] != 40 {
			t.Errorf("gauges = %v", g)
		}
	})
}

func TestCorruptKeyIsReplacedByRecordInLog(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Second, "a", "b")
		c.write(statestore.Schedule, c.downgrade(0).keys[0], []byte{0xff})
		c.wantAll("a", "b")
		c.awaitEmptyInbox()
	})
}

func TestUnreadableRecordBlocksNeitherClaimsNorDeadLetters(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Second, "a", "b", "c", "d")
		keys := c.downgrade(4).keys
		c.write(statestore.Schedule, keys[0], []byte{0xff})
		jobs := c.all()
		if c.want(jobs, "b/2", "c/2", "d/2"); c.describe().Depth != 4 {
			t.Errorf("with a corrupt record: %v", c.describe())
		}
		c.write(statestore.Schedule, keys[1], []byte{0xff})
		c.settle(reject, jobs[:2]...)
		eventually(t, "the other is a dead letter", func() bool { return len(c.dead()) == 1 })
		c.settle(reject, jobs[2])
		eventually(t, "a later one is a dead letter", func() bool { return len(c.dead()) == 2 })
	})
}

// An older release has stored the job's letter and deleted its key, but its stored state still lists the job.
func TestLetterOfKeyedJobIsCountedAfterCrash(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Second, "a")
		key := c.downgrade(1).keys[0]
		job := c.await(1)[0]
		var written atomic.Bool
		c.intercept(func(op operation) error {
			if op.writesQueueState() && written.Load() {
				return errLost
			}
			if op.apply(); op.writesLetters() && len(c.letterKeys()) > 0 {
				written.Store(true)
			}
			return nil
		})
		c.settle(reject, job)
		c.crashAndHeal()
		c.write(statestore.Schedule, key, nil)
		c.describe()
		virtual.Sleep(5 * time.Second)
		if q := c.describe(); q.Dead != 1 || q.Depth+q.Missed != 0 || len(c.dead()) != 1 {
			t.Errorf("%d dead letters, and %v", len(c.dead()), q)
		}
	})
}

// An older release has stored the ack of a transaction's job, and has crashed before it deleted the job's key.
func TestStoredTransactionSupersedesKeyOfItsJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openTx(t, vfs.NewCrashableMem(), false)
		d.create("t")
		d.createTargets()
		d.set("order", "none")
		d.produceDelayed(time.Second, "a1")
		virtual.Sleep(2 * time.Second)
		old := d.storeUnderKeys()
		d.rewriteState(old.state(1))
		d = d.crash()
		d.stall(adding(1, d.await(1)[0]))
		virtual.Sleep(2 * time.Second)
		d.rewriteState(func(s *rq.State) {
			s.Forget(old.entries[0].Place)
			s.Schedule.Superseded, s.Schedule.Migrated = nil, false
		})
		d = d.crash()
		d.want(d.claim(10, 0))
		d.drain()
		d.want(d.claim(10, 0))
		d.wantSum(1)
		d.awaitEmpty(statestore.Schedule)
	})
}
