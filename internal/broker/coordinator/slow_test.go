//go:build ci

package coordinator_test

import (
	"fmt"
	"slices"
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
	rq "github.com/quirelog/quire/internal/state/queue"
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
					pass(500 * time.Millisecond)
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
