package coordinator_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// jobCounts is a queue's counts and age, in a form that can be compared.
type jobCounts struct {
	ready, leased, delayed, retrying, blocked uint64
	estimated                                 bool
	age                                       time.Duration
}

func (d *session) countsOf(c *quirev1.QueueCounts, oldestUs int64) jobCounts {
	out := jobCounts{c.GetReady(), c.GetLeased(), c.GetDelayed(), c.GetRetrying(), c.GetBlocked(), c.GetEstimated(), 0}
	if oldestUs != 0 {
		out.age = d.Now().Time().Sub(time.UnixMicro(oldestUs)).Round(time.Minute)
	}
	return out
}

// gauges returns the broker's gauges by name.
func (d *session) gauges() map[string]float64 {
	d.t.Helper()
	families, err := d.Registry().(prometheus.Gatherer).Gather()
	if err != nil {
		d.t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		values[f.GetName()] = f.Metric[0].GetGauge().GetValue()
	}
	return values
}

// wantCounts checks the listing first, because a description loads the queue. Ages are rounded to minutes.
func (d *session) wantCounts(want jobCounts) {
	d.t.Helper()
	synctest.Wait()
	listed := d.listed(true)
	if got := d.countsOf(listed.Counts, listed.Lag.GetOldestUs()); got != want {
		d.t.Errorf("listed as %+v, want %+v", got, want)
	}
	q := d.describe()
	if got := d.countsOf(q.Counts, q.OldestUs); got != want || q.Delayed != want.delayed+want.retrying {
		d.t.Errorf("described as %+v with %d delayed, want %+v", got, q.Delayed, want)
	}
	if depth := want.ready + want.leased + want.delayed + want.retrying + want.blocked; q.Depth != depth || listed.Lag.GetRecords() != depth {
		d.t.Errorf("the depth is %d, and %d in the listing, want %d", q.Depth, listed.Lag.GetRecords(), depth)
	}
}

// delayedAtRest returns the number of delayed records once the queue's background work has ended.
func (d *session) delayedAtRest() uint64 {
	synctest.Wait()
	return d.describe().Delayed
}

func (d *session) retryIn(delay time.Duration, r *quirev1.QueueRecord) {
	d.t.Helper()
	m := settleRequest(nack, r)
	m.DelayMs = uint64(delay.Milliseconds())
	ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m)
}

// manyLater appends n records with the given delay.
func (d *session) manyLater(n int, delay time.Duration) {
	d.t.Helper()
	for ; n > 0; n -= 10_000 {
		b := batch.NewBuilder(batch.Options{})
		for range min(n, 10_000) {
			if err := b.Add(&batch.Record{Value: []byte("x"), Time: d.Now(), NotBefore: d.Now().Add(delay)}); err != nil {
				d.t.Fatal(err)
			}
		}
		d.append("t", b)
	}
}

// openCounted opens a broker with the default timers, and an empty queue.
func openCounted(t *testing.T, fs vfs.FS) *session {
	d := openWith(t, fs, 0, coordinator.Config{})
	d.create("t")
	d.claim(1, 0)
	return d
}

func TestOverdueJobsAreReadyAndAgeFromTheirDueTime(t *testing.T) {
	for name, read := range map[string]bool{"read": true, "unread": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewMem()
				d := openCounted(t, fs)
				d.manyLater(40, 7*24*time.Hour)
				d.manyLater(5, time.Hour)
				if read {
					d.want(d.claim(1, 0))
				}
				d.wantCounts(jobCounts{delayed: 45})
				virtual.Sleep(5 * time.Second)
				d.close()

				d = openWith(t, fs, 80*time.Minute, coordinator.Config{})
				if g := d.gauges(); g["quire_queue_ready_records"] != 5 || g["quire_queue_delayed_records"] != 40 ||
					g["quire_queue_unsettled_records"] != 45 || int(g["quire_queue_oldest_record_age_seconds"]/60) != 20 || g["quire_queue_open_records"] != 0 {
					t.Errorf("gauges of the unloaded queue = %v", g)
				}
				d.wantCounts(jobCounts{ready: 5, delayed: 40, age: 20 * time.Minute})
				d.want(d.await(1), "x/1")
				d.wantCounts(jobCounts{ready: 4, leased: 1, delayed: 40, age: 20 * time.Minute})
			})
		})
	}
}

func TestRetryAndJobsBehindItHaveNoAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openCounted(t, fs)
		d.set("order", "key")
		d.produce("t", "a1", "a2", "a3", "b1")
		d.wantCounts(jobCounts{ready: 2, blocked: 2})
		jobs := d.claim(10, time.Hour)
		d.wantCounts(jobCounts{leased: 2, blocked: 2})
		d.retryIn(2*time.Hour, jobs[0])
		d.settle(ack, jobs[1])
		virtual.Sleep(5 * time.Second)
		d.close()

		d = openWith(t, fs, time.Hour, coordinator.Config{})
		d.wantCounts(jobCounts{retrying: 1, blocked: 2})
		d.produce("t", "a4")
		d.wantCounts(jobCounts{retrying: 1, blocked: 3})
		d.close()
		d = openWith(t, fs, 135*time.Minute, coordinator.Config{})
		d.wantCounts(jobCounts{ready: 1, blocked: 3, age: 15 * time.Minute})
	})
}

func TestShortRetryOfOldJobAgesFromItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openCounted(t, fs)
		d.produce("t", "a")
		d.close()
		d = openWith(t, fs, time.Hour, coordinator.Config{})
		d.wantCounts(jobCounts{ready: 1, age: time.Hour})
		d.retryIn(time.Second, d.await(1)[0])
		d.wantCounts(jobCounts{retrying: 1})
		d.want(d.await(1), "a/2")
		d.set("max-attempts", "9") // stores the state
		d.wantCounts(jobCounts{leased: 1})
	})
}

func TestRedrivenJobAgesFromItsRedrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openCounted(t, fs)
		d.produce("t", "a")
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		eventually(t, "a dead letter", func() bool { return len(d.dead()) == 1 })
		d.close()
		d = openWith(t, fs, time.Hour, coordinator.Config{})
		d.redrive(d.redriveOfAll())
		virtual.Sleep(5 * time.Second)
		d.close()
		d = openWith(t, fs, 80*time.Minute, coordinator.Config{})
		d.wantCounts(jobCounts{ready: 1, age: 20 * time.Minute})
	})
}

func TestCountsCoverAllShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		d.produce("t", append(oneEach('a', "1"), oneEach('a', "2")...)...)
		d.manyLater(30, time.Hour)
		jobs := d.all()
		d.retryIn(time.Hour, jobs[0])
		d.produce("t", oneEach('a', "3")...)
		d.manyLater(7, time.Hour)
		d.wantCounts(jobCounts{ready: 3, leased: 5, delayed: 37, retrying: 1})

		// Claims store nothing, so the shards have now read further than their stored states.
		d.all()
		d.wantCounts(jobCounts{leased: 8, delayed: 37, retrying: 1})
	})
}

func TestCountsFromAnotherNodeSurviveFailover(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.produce("t", "a", "b", "c")
		c.manyLater(20, 10*time.Minute)
		c.manyLater(30, 24*time.Hour)
		jobs := c.claim(2, time.Hour)
		c.retryIn(time.Hour, jobs[0])
		c.wantCounts(jobCounts{ready: 1, leased: 1, delayed: 50, retrying: 1})
		virtual.Sleep(20 * time.Minute)
		c.crash()
		c.elect(1)
		c.wantCounts(jobCounts{ready: 22, delayed: 30, retrying: 1, age: 20 * time.Minute})
	})
}

func TestOtherKeysStayReadyBesideParkedRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCounted(t, vfs.NewMem())
		d.set("order", "key")
		d.produce("t", "a1", "a2", "b1", "b2", "c1")
		d.retryIn(time.Hour, d.await(1)[0])
		virtual.Sleep(20 * time.Second)
		d.set("max-attempts", "9") // stores the state
		virtual.Sleep(20 * time.Second)
		d.wantCounts(jobCounts{ready: 2, retrying: 1, blocked: 2, age: time.Minute})
	})
}

func TestHotKeyBehindRetryIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCounted(t, vfs.NewMem())
		d.set("order", "key")
		d.produce("t", slices.Repeat([]string{"a"}, 500)...)
		d.retryIn(time.Hour, d.await(1)[0])
		virtual.Sleep(2 * time.Second)
		d.produce("t", slices.Repeat([]string{"a"}, 100)...)
		d.want(d.claim(1, 0))
		virtual.Sleep(2 * time.Minute)
		d.wantCounts(jobCounts{retrying: 1, blocked: 599})
	})
}

// countingFetch counts the records that the coordinator fetches.
type countingFetch struct {
	*host
	records atomic.Int64
}

func (b *countingFetch) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	d, err := b.host.Fetch(ctx, req)
	for i := range d.Slices {
		b.records.Add(int64(d.Slices[i].Take))
	}
	return d, err
}

func TestLongUnreadBacklogIsEstimatedAndThenReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 200_000
		b := new(countingFetch)
		d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(inner *host) coordinator.Broker {
			b.host = inner
			return b
		})
		d.create("t")
		d.claim(1, 0)
		d.manyLater(n, 7*24*time.Hour)
		d.produce("t", "a")
		if c := d.listed(true).Counts; !c.Estimated || c.Delayed < n || b.records.Load() >= n {
			t.Errorf("the first count is %v, and has read %d records", c, b.records.Load())
		}
		for range 3 {
			d.wantCounts(jobCounts{ready: 1, delayed: n})
		}
		if read := b.records.Load(); read != n+1 {
			t.Errorf("counting has read %d records, want %d", read, n+1)
		}
	})
}

func TestUnreadableBacklogIsEstimatedAsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(failingFetch)
		d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(inner *host) coordinator.Broker {
			b.host = inner
			return b
		})
		d.create("t")
		d.claim(1, 0)
		d.manyLater(3, time.Hour)
		b.hangs.Store(true)
		b.down.Store(true)
		d.wantCounts(jobCounts{ready: 3, estimated: true})
	})
}

func TestCountsFollowCancelAndRunNow(t *testing.T) {
	for name, read := range map[string]bool{"read": true, "unread": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := openCounted(t, vfs.NewMem())
				d.manyLater(3, 24*time.Hour)
				ids := d.peekedIDs()
				if read {
					d.want(d.claim(1, 0))
					virtual.Sleep(2 * time.Second)
				}
				d.wantCounts(jobCounts{delayed: 3})
				for i, action := range []quirev1.JobRequest_Action{quirev1.JobRequest_ACTION_CANCEL, quirev1.JobRequest_ACTION_RUN} {
					ask[*quirev1.JobResponse](d, wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: ids[i], Action: action})
				}
				virtual.Sleep(time.Minute)
				d.wantCounts(jobCounts{ready: 1, delayed: 1, age: time.Minute})
				d.wantMissed(0, 2)
			})
		})
	}
}

// peekedIDs returns the IDs of the topic's delayed records, which it finds with a second queue.
func (d *session) peekedIDs() (ids []string) {
	d.t.Helper()
	ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "second"})
	virtual.Sleep(2 * time.Second)
	for m := (&quirev1.PeekQueueRequest{Topic: "t", Queue: "second", Delayed: true}); ; {
		page := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, m)
		for _, r := range page.Records {
			ids = append(ids, r.Record.Id)
		}
		if m.After = page.Next; m.After == "" {
			return ids
		}
	}
}

// Nothing loads the queue after the restart, so the dead letter is not stored, but it must still raise its alert.
func TestJobRejectedJustBeforeStopIsListedAsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openCounted(t, fs)
		d.produce("t", "a", "b")
		d.fillQuota() // keeps the letter from being stored before the stop
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		d.close()
		if got := open(t, fs).listed(true); got.Dead != 1 || got.Lag.GetRecords() != 1 {
			t.Errorf("listed with %d dead letters and a depth of %d, want 1 and 1", got.Dead, got.Lag.GetRecords())
		}
	})
}

func TestFirstCountOfIdleQueueFindsDelayedJobsBehindReadyOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCounted(t, vfs.NewMem())
		d.manyLater(30_000, 0)
		d.manyLater(5, time.Hour)
		d.wantCounts(jobCounts{ready: 30_000, delayed: 5})
	})
}

func TestUnstoredDeadLetterIsListedAsDescribed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCounted(t, vfs.NewMem())
		d.produce("t", "a")
		quota := d.fillQuota()
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		synctest.Wait()
		for _, depth := range []uint64{1, 0} {
			quota.full.Store(depth == 1)
			eventually(t, "the dead letters", func() bool { return uint64(len(d.dead())) == 1-depth })
			if listed, q := d.listed(true), d.describe(); listed.Lag.GetRecords() != depth || q.Depth != depth || q.Dead != 1-depth {
				t.Errorf("listed as %v and described as %v, want a depth of %d", listed, q, depth)
			}
		}
	})
}
