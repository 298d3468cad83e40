//go:build ci

package coordinator_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Every ack writes the queue's state, which must stay small however long the backlog of an ordered queue is.
func TestAckWriteStaysSmallWithLongBacklog(t *testing.T) {
	for _, keys := range []int{2, 100, 10_000} {
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{})
		d.create("t")
		d.set("order", "key")
		d.backlog(20_000, keys)
		for range 1000 {
			d.settle(ack, d.await(1)...)
		}
		states, err := d.StateStore(t.Context(), statestore.Readers)
		if err != nil {
			t.Fatal(err)
		}
		page, err := states.Scan(t.Context(), nil, nil, 1)
		if err != nil {
			t.Fatal(err)
		}
		if size := len(page.Items[0].Value); size > 4<<10 {
			t.Errorf("with %d keys an ack writes %d bytes", keys, size)
		}
	}
}

func TestBlockedKeysKeepOrderAndDoNotHoldUpOthers(t *testing.T) {
	for _, c := range []struct{ keys, each int }{{6000, 3}, {600, 40}, {1, 1500}} {
		t.Run(fmt.Sprint(c.keys, " keys"), func(t *testing.T) {
			inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
				d.set("order", "key")
				d.produceJobs(0, c.keys, c.keys, 0)
				d.failAll(c.keys, 10*time.Minute)
				d.produceJobs(c.keys, c.keys*(c.each-1), c.keys, 0)
				for range 2 {
					d.produce("t", "other")
					other := d.await(10)
					d.want(other, "other/1")
					d.settle(ack, other...)
					d.readAll()
					d.close()
					d = openWith(t, fs, 0, coordinator.Config{})
				}
				if c.keys == 1 && d.stores("1499") {
					t.Error("the backlog of a hot key has not stayed in the log")
				}
				d.close()
				d = openWith(t, fs, 10*time.Minute, coordinator.Config{})
				d.ackInOrder(c.keys*c.each, c.keys)
				d.wantNoPages()
			})
		})
	}
}

func TestFirstClaimDoesNotWaitForAllKeysOfOlderRelease(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const later = rq.Window
		c.produceDelayed(time.Second, "due")
		c.produceJobs(0, later, later, time.Hour)
		c.downgrade(0)
		var scans atomic.Int64
		c.intercept(func(op operation) error {
			if op.topic == statestore.Schedule && !op.write && scans.Add(1) > 100 {
				return errLost
			}
			op.apply()
			return nil
		})
		c.want(c.claim(1, 0), "due/1")
		c.heal()
		eventually(t, "the deletion of the keys", func() bool {
			n, err := c.store(statestore.Schedule).Count(t.Context(), nil)
			return n == 0 && err == nil
		})
		if q := c.describe(); q.Depth != later+1 || q.Delayed != later {
			t.Errorf("after the migration: %v", q)
		}
	})
}

// Rejected records become dead letters regardless of their total size.
func TestManyLargeRecordsAreRejectedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		const records = 40
		for _, v := range large(records, 1_000_000) {
			d.produce("t", v)
		}
		var all []*quirev1.QueueRecord
		for len(all) < records {
			all = append(all, d.await(100)...)
		}
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, all...)
		eventually(t, "all are dead letters", func() bool { q := d.describe(); return q.Dead == records && q.Depth == 0 })
		if n := len(d.dead()); n != records {
			t.Errorf("%d dead letters", n)
		}
	})
}

// The prefetch memory of all queues together is limited, and an idle queue releases its share.
func TestPrefetchMemoryIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, size = 4 << 20, 100_000
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaintenanceEvery: 10 * time.Millisecond, RestAfter: 200 * time.Millisecond, ReadAheadBytes: limit})
		d.create("t")
		for _, v := range large(100, size) {
			d.produce("t", v)
		}
		most := 0.0
		for i := range 50 {
			m := &quirev1.ClaimRequest{Topic: "t", Queue: fmt.Sprint("q", i), Max: 1}
			if got := ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records; len(got) != 1 || got[0].Attempt != 1 {
				t.Fatalf("queue %d: %d records", i, len(got))
			}
			most = max(most, d.gauge("quire_queue_read_ahead_bytes"))
		}
		// Several concurrent fetches can overshoot the limit.
		if most == 0 || most > 2*limit {
			t.Errorf("prefetched %v bytes, want more than 0 and at most twice the limit", most)
		}
		eventually(t, "nothing is read ahead for queues that nobody uses", func() bool { return d.gauge("quire_queue_read_ahead_bytes") == 0 })
		m := &quirev1.ClaimRequest{Topic: "t", Queue: "q7", Max: 1000}
		if got := ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records; len(got) == 0 || string(got[0].Value[:3]) != "001" {
			t.Errorf("claim on an idle queue returned %d records, want record 001 first", len(got))
		}
	})
}

func TestPurgeFreesCancellationsOfUnreadJobs(t *testing.T) {
	inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
		d.set("order", "none")
		var names []string
		for i := range rq.MaxOverrides + 1 {
			names = append(names, fmt.Sprint(i))
		}
		var ids []string
		for some := range slices.Chunk(names, 100) {
			ids = append(ids, d.enqueue(0, some...)...)
		}
		var clients sync.WaitGroup
		for some := range slices.Chunk(ids[1:], 50) {
			clients.Go(func() {
				for _, id := range some {
					d.wantJob(cancelJob, id, "done canceled")
				}
			})
		}
		clients.Wait()
		d.wantJob(cancelJob, ids[0], "limit_reached")
		d.wantJob(cancelJob, ids[1], "done canceled")
		d.wantJob(showJob, ids[0], "waiting unread")
		d.resetQueue(1, true)
		d.wantJob(cancelJob, ids[0], "job_done")
		d.wantJob(cancelJob, d.enqueue(0, "x")[0], "done canceled")
	})
}

// A purge chooses its position some time before it takes effect. A job is appended and canceled at each of its steps in turn.
func TestPurgeKeepsCancellationOfLaterJob(t *testing.T) {
	for step, reached := int64(1), true; reached; step++ {
		withCluster(t, func(t *testing.T, c *cluster) {
			w := newWorker(c)
			w.shardQueue()
			var steps atomic.Int64
			canceled := make(chan struct{})
			c.intercept(func(op operation) error {
				if steps.Add(1) == step {
					go func() {
						defer close(canceled)
						for _, id := range c.enqueue(0, oneEach('a', "")...) {
							// The job is done already if the purge has covered it.
							_, err := retry[wire.Message](c, wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: id, Action: cancelJob})
							if err != nil && status.ReasonOf(err) != status.ReasonJobDone {
								t.Errorf("step %d: %v", step, err)
							}
						}
					}()
					<-time.After(500 * time.Millisecond)
				}
				op.apply()
				return nil
			})
			mustRetry[wire.Message](c, wire.TypeResetQueueRequest, &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Purge: true, Id: 1})
			c.heal()
			if reached = steps.Load() >= step; reached {
				<-canceled
			}
			if jobs := w.claim(); len(jobs) > 0 {
				t.Errorf("step %d: %s is delivered after its cancellation", step, jobs[0].Value)
			}
		})
	}
}

func TestRetriesDoNotHoldUpNewJobs(t *testing.T) {
	for _, order := range []string{"none", "key"} {
		t.Run(order, func(t *testing.T) {
			inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
				const n = 2*rq.Window + 500
				d.set("order", order)
				d.produceJobs(0, n+1, n+1, 0)
				began := time.Now()
				d.failAll(n, time.Hour)
				fresh := d.await(10)
				d.want(fresh, fmt.Sprint(n, "/1"))
				d.settle(ack, fresh...)
				d.readAll()
				if q := d.describe(); q.Depth != n || q.Delayed != n || q.Full {
					t.Errorf("%v", q)
				}
				d.close()
				d = openWith(t, fs, time.Until(began.Add(time.Hour-5*time.Second)), coordinator.Config{})
				d.readAll()
				seen := map[int]bool{}
				d.each(n, func(jobs []*quirev1.QueueRecord) {
					for _, job := range jobs {
						if job.Attempt != 2 || seen[jobNumber(job)] || string(job.Key) != "key"+string(job.Value) {
							t.Fatalf("claimed %v", job)
						}
						seen[jobNumber(job)] = true
					}
					d.settle(ack, jobs...)
				})
				if d.wantNoPages(); d.describe().Depth != 0 {
					t.Errorf("%v", d.describe())
				}
			})
		})
	}
}

func TestTrimOfWaitingJobsReleasesTheirKeys(t *testing.T) {
	for name, c := range map[string]struct{ keys, followers int }{
		"one key":               {1, 5},
		"more than fit at once": {rq.Window / 2, 3},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, d *cluster) {
				later := d.parkHeads(c.keys)
				d.produceJobs(c.keys, c.keys*c.followers, c.keys, 0)
				d.readAll()
				d.trimBefore(later)
				d.produceJobs(c.keys*(c.followers+1), c.keys, c.keys, 0)

				done := map[int]int{}
				d.each(c.keys*(c.followers+1), func(jobs []*quirev1.QueueRecord) {
					for _, job := range jobs {
						n := jobNumber(job)
						if done[n%c.keys]++; n/c.keys != done[n%c.keys] || job.Attempt != 1 {
							t.Fatalf("attempt %d of job %d is delivery %d of its key", job.Attempt, n, done[n%c.keys])
						}
					}
					d.settle(ack, jobs...)
				})
				d.wantNoPages()
				if q := d.describe(); q.Depth != 0 || q.Missed != uint64(c.keys) {
					t.Errorf("%v", q)
				}
			})
		})
	}
}

func TestLateWritesChangeNothingAfterRedriveAndMove(t *testing.T) {
	withDelayedWrites(t, func(c *cluster, w *worker, late *lateWrites) {
		ids := w.exercise()
		late.arrive("after a redrive", ordinaryWrites...)
		for _, store := range []int{2, 0} {
			eventually(c.t, "the move", func() bool { return c.move(uint32(store)) == nil })
			w.catchUp()
			c.awaitLettersIn(statestore.SideStore(store))
			late.arrive(fmt.Sprint("after a move to store ", store), statestore.SideStore(2)+": put letter", "delete moved letter")
		}
		late.arriveInAnHour("after two moves")
		w.wantLetters(ids)
		w.ackAll()
	})
}

func TestLateWritesChangeNothingAfterDeletion(t *testing.T) {
	withDelayedWrites(t, func(c *cluster, w *worker, late *lateWrites) {
		w.exercise()
		c.deleteQueue()
		late.arriveInAnHour("after the deletion", append(ordinaryWrites, "delete value of letter")...)
		c.wantNoRecords("after the deletion")

		w = newWorker(c) // the new queue reads the same records, and so has the same keys
		w.process(slices.Concat(oneEach('a', "1"), oneEach('a', "2"), oneEach('a', "3"), []string{"later"}),
			func(r *quirev1.QueueRecord) bool { return w.settle(reject, r) })
		w.catchUp()
		late.arrive("beside a new queue")
	})
}

func TestLateWritesOfShardsChangeNothingAfterTopicIsDeleted(t *testing.T) {
	withDelayedWrites(t, func(c *cluster, w *worker, late *lateWrites) {
		w.shardQueue()
		w.exercise()
		c.produceDelayed(24*time.Hour, oneEach('a', "4")...)
		for range 10 {
			c.want(w.claim())
		}
		if err := c.Topics.Admin().DeleteTopic(c.t.Context(), "t"); err != nil {
			c.t.Fatal(err)
		}
		for sweeps := 0; sweeps < 20 && len(c.contents(statestore.Readers)) > 0; sweeps++ {
			virtual.Sleep(time.Minute) // a crash ends a sweep
		}
		late.arriveInAnHour("after the deletion", append(ordinaryWrites, statestore.SideStore(1)+": put page", statestore.SideStore(2)+": put page")...)
		c.wantNoRecords("after the deletion")
		c.awaitEmpty(statestore.StateTopics()[:clusterSize]...)
	})
}

// Offsets do not show how many records of a lagging key lie in ranges that were split or merged in the meantime.
// The depth must include them nevertheless.
func TestDepthIncludesKeyBacklogAcrossSplitsAndMerges(t *testing.T) {
	d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaxLine: 4})
	d.create("t")
	d.set("order", "key")
	left := uint64(0)
	ackOne := func() {
		t.Helper()
		d.settle(ack, d.await(1)...)
		left--
		if depth := d.describe().Depth; depth != left {
			t.Fatalf("depth = %d, want %d", depth, left)
		}
		list, err := d.ListReaderLag(t.Context(), &quirev1.ListReaderLagRequest{}, func(string) bool { return true })
		if err != nil || len(list.Readers) != 1 || list.Readers[0].Lag.GetRecords() != left {
			t.Fatalf("ListReaderLag = %v, %v, want a lag of %d", list, err, left)
		}
	}
	for round := range 6 {
		for i := range 20 {
			d.produce("t", fmt.Sprint("a", round, i), fmt.Sprint("b", round, i))
			left += 2
		}
		var err error
		if round%2 == 0 {
			err = d.Topics.Admin().SplitTopic(t.Context(), "t", nil)
		} else {
			err = d.Topics.Admin().MergeTopic(t.Context(), "t")
		}
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			ackOne()
		}
	}
	for left > 0 {
		ackOne()
	}
}

// Records of the maximum size can be dead-lettered, redriven and delayed like any other.
func TestLargestRecordsCanBeDeadLetteredAndDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"max-value-bytes": "8128KiB"}); err != nil {
			t.Fatal(err)
		}
		value := strings.Repeat("x", record.MaxValueBound)
		whole := func(r *quirev1.QueueRecord) bool { return string(r.Value) == value }
		d.produce("t", value, "small")
		for range 2 {
			d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		}
		var dead []*quirev1.DeadLetter
		eventually(t, "two dead letters", func() bool { dead = d.dead(); return len(dead) == 2 })
		d.later("t", value, 20*time.Minute)
		d.want(d.claim(1, 0))
		eventually(t, "one in the schedule", func() bool { return d.delayedAtRest() == 1 })
		d.close()
		d = openAt(t, fs, 25*time.Minute)
		late := d.await(1)
		if len(late) != 1 || !whole(late[0]) {
			t.Fatalf("%d delayed records", len(late))
		}
		d.settle(ack, late...)
		if dead = d.dead(); len(dead) != 2 || !whole(dead[0].Record) {
			t.Fatalf("%d dead letters after a restart", len(dead))
		}
		redrive := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{dead[0].Id}, Redrive: true}
		if res := ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest, redrive); len(res.Unknown) > 0 {
			t.Error("redrive of the large dead letter failed")
		}
		again := d.await(1)
		if len(again) != 1 || !whole(again[0]) {
			t.Fatalf("%d records are redriven", len(again))
		}
		d.settle(ack, again...)
		for _, name := range []string{statestore.SideStore(0), statestore.Schedule} {
			keys, err := d.StateStore(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			if left, err := keys.Scan(t.Context(), []byte{0xff}, nil, 10); err != nil || len(left.Items) > 0 {
				t.Errorf("%s still stores %d values of acknowledged records, %v", name, len(left.Items), err)
			}
		}
	})
}

func TestJobsOfLostPagesAreRecoveredOrMissed(t *testing.T) {
	const n = 1500
	for name, c := range map[string]struct {
		tables    []byte
		retention string
		missed    int
	}{
		"from the log":        {tables: []byte{pagesByDue}, retention: "1h"},
		"after its retention": {tables: []byte{pagesByDue}, retention: "20s", missed: n},
		"without the index":   {tables: []byte{pagesByDue, pagesByPlace}, retention: "1h", missed: n},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewMem()
				d := openWith(t, fs, 0, coordinator.Config{})
				if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": c.retention}); err != nil {
					t.Fatal(err)
				}
				d.set("order", "key")
				d.produceJobs(0, n, n, 0)
				d.failAll(n, time.Minute)
				d.readAll()
				d.deletePages(c.tables...)
				d.close()

				d = openWith(t, fs, 0, coordinator.Config{})
				virtual.Sleep(time.Minute)
				if d.readAll(); d.describe().Holds.GetUnreadable() != n {
					t.Fatalf("before the salvage: %v", d.describe())
				}
				virtual.Sleep(untilSalvaged)
				seen := map[int]bool{}
				d.each(n-c.missed, func(jobs []*quirev1.QueueRecord) {
					for _, job := range jobs {
						seen[jobNumber(job)] = true
					}
					d.settle(ack, jobs...)
				})
				d.readAll()
				if q := d.describe(); len(seen) != n-c.missed || q.Missed != uint64(c.missed) || q.Depth != 0 || q.Holds.GetUnreadable() != 0 {
					t.Errorf("%d distinct jobs were delivered: %v", len(seen), q)
				}
				d.wantNoPages()
			})
		})
	}
}
