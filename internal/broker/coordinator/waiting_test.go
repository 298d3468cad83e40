package coordinator_test

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// produceJobs appends the jobs first to first+n-1. Job i has the value i and the key i modulo keys.
func (d *session) produceJobs(first, n, keys int, delay time.Duration) {
	d.t.Helper()
	for ; n > 0; first, n = first+2000, n-2000 {
		b := batch.NewBuilder(batch.Options{})
		for i := first; i < first+min(n, 2000); i++ {
			r := &batch.Record{Key: fmt.Append(nil, "key", i%keys), Value: fmt.Append(nil, i)}
			if delay > 0 {
				r.NotBefore = d.Now().Add(delay)
			}
			if err := b.Add(r); err != nil {
				d.t.Fatal(err)
			}
		}
		d.append("t", b)
	}
}

func jobNumber(r *quirev1.QueueRecord) int {
	n, _ := strconv.Atoi(string(r.Value))
	return n
}

func retryRequest(delay time.Duration, records ...*quirev1.QueueRecord) *quirev1.SettleRequest {
	m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: nack, DelayMs: uint64(delay.Milliseconds())}
	for _, r := range records {
		m.Receipts = append(m.Receipts, r.Receipt)
	}
	return m
}

func (d *session) retryAfter(delay time.Duration, records ...*quirev1.QueueRecord) {
	d.t.Helper()
	ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, retryRequest(delay, records...))
}

// each passes claimed jobs to f until it has seen n. It fails if a claim gets none within 10 s.
func (d *session) each(n int, f func([]*quirev1.QueueRecord)) {
	d.t.Helper()
	for n > 0 {
		jobs := d.await(uint32(min(n, 1000)))
		if len(jobs) == 0 {
			d.t.Fatalf("%d jobs are not delivered: %v", n, d.describe())
		}
		f(jobs)
		n -= len(jobs)
	}
}

func (d *session) failAll(n int, delay time.Duration) {
	d.t.Helper()
	d.each(n, func(jobs []*quirev1.QueueRecord) { d.retryAfter(delay, jobs...) })
}

// readAll makes the queue read its topic to the end, and park what has to wait. No job may be ready.
func (d *session) readAll() {
	d.t.Helper()
	m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 3000}
	d.want(ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records)
}

// pageKeys returns the keys of the pages in a side store.
func (d *session) pageKeys(number int) (all [][]byte) {
	d.t.Helper()
	store, err := d.StateStore(d.t.Context(), statestore.SideStore(number))
	id, _ := d.TopicID("t")
	prefix := append(statestore.QueuePrefix(append(statestore.StatePrefix(statestore.QueueKind, id), 'q')), 's')
	for after := []byte(nil); err == nil; {
		var keys [][]byte
		keys, after, err = store.ScanKeys(d.t.Context(), prefix, after)
		if all = append(all, keys...); after == nil {
			break
		}
	}
	if err != nil {
		d.t.Fatal(err)
	}
	return all
}

func (d *session) wantNoPages() {
	d.t.Helper()
	virtual.Sleep(5 * time.Second)
	for number := range clusterSize {
		if keys := d.pageKeys(number); len(keys) > 0 {
			d.t.Errorf("side store %d still has %d pages", number, len(keys))
		}
	}
}

// stores reports whether the first side store has the text in a page.
func (d *session) stores(text string) bool {
	store, _ := d.StateStore(d.t.Context(), statestore.SideStore(0))
	return slices.ContainsFunc(d.pageKeys(0), func(key []byte) bool {
		v, _ := store.Get(d.t.Context(), key)
		return bytes.Contains(v.Value, []byte(text))
	})
}

func TestExpiredLeasesWaitForBackoffOnDisk(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.set("backoff", "30m")
		d.produceJobs(0, rq.Window+1, 1, 0)
		d.each(rq.Window, func([]*quirev1.QueueRecord) {})
		virtual.Sleep(time.Minute)
		d.want(d.await(10), fmt.Sprint(rq.Window, "/1"))
	})
}

// ackInOrder acks n jobs of produceJobs, and checks the order of each key.
func (d *session) ackInOrder(n, keys int) {
	d.t.Helper()
	count := map[int]int{}
	d.each(n, func(jobs []*quirev1.QueueRecord) {
		for _, job := range jobs {
			key := jobNumber(job) % keys
			if want := count[key]*keys + key; jobNumber(job) != want {
				d.t.Fatalf("claimed job %s, want %d", job.Value, want)
			}
			count[key]++
		}
		d.settle(ack, jobs...)
	})
}

func TestDueAndNewJobsTakeTurns(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		const n = 20_000
		d.produceJobs(0, n, 1, time.Minute)
		d.readAll()
		d.produceJobs(n, n, 1, 0)
		virtual.Sleep(time.Minute)
		due := 0
		d.each(n/2, func(jobs []*quirev1.QueueRecord) {
			for _, job := range jobs {
				if jobNumber(job) < n {
					due++
				}
			}
			d.settle(ack, jobs...)
		})
		if due < n/10 || due > n/2-n/10 {
			t.Errorf("%d of the first %d jobs were due ones", due, n/2)
		}
	})
}

func TestLargeJobsWaitOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{})
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"max-value-bytes": fmt.Sprint(record.MaxValueBound)}); err != nil {
			t.Fatal(err)
		}
		values := []string{strings.Repeat("a", record.MaxValueBound), strings.Repeat("b", 70_000), "c"}
		for _, v := range values {
			d.produce("t", v)
		}
		for range 2 {
			d.failAll(len(values), time.Minute)
			virtual.Sleep(time.Minute)
		}
		if !d.stores(values[1]) {
			t.Error("the jobs are not on disk")
		}
		d.each(len(values), func(jobs []*quirev1.QueueRecord) {
			for _, job := range jobs {
				if !slices.Contains(values, string(job.Value)) || job.Attempt != 3 {
					t.Errorf("claimed attempt %d of a job of %d bytes", job.Attempt, len(job.Value))
				}
			}
			d.settle(ack, jobs...)
		})
		d.wantNoPages()
	})
}

func TestCorruptPagePostponesOnlyItsJobs(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		const n = 3000
		d.produceJobs(0, n, 1, time.Minute)
		d.readAll()
		store, _ := d.StateStore(t.Context(), statestore.SideStore(0))
		key := d.pageKeys(0)[0]
		page, err := store.Get(t.Context(), key)
		if err != nil || store.Write(kv.Change{Key: key, Value: page.Value[1:]}) != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Minute)
		d.produce("t", "new")
		delivered := d.all()
		q := d.describe()
		lost := n + 1 - len(delivered)
		if lost == 0 || lost > 1024 || q.Holds.GetUnreadable() != uint64(lost) || !strings.Contains(q.Holds.UnreadableError, "checksum") {
			t.Fatalf("%d jobs are not delivered: %v", lost, q)
		}
		if err := store.Write(kv.Change{Key: key, Value: page.Value}); err != nil {
			t.Fatal(err)
		}
		if d.each(lost, func([]*quirev1.QueueRecord) {}); d.describe().Holds.GetUnreadable() != 0 {
			t.Errorf("after the repair: %v", d.describe())
		}
	})
}

func TestCorruptKeyIndexKeepsOrderAndIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.set("order", "key")
		d.produce("t", "a1")
		d.failAll(1, time.Minute)
		d.readAll()
		store, _ := d.StateStore(t.Context(), statestore.SideStore(0))
		if err := store.Delete(t.Context(), d.pageKeys(0)[2]); err != nil { // after the pages by due time and by place
			t.Fatal(err)
		}
		d.produce("t", "a2", "b1")
		others := d.await(10)
		d.want(others, "b1/1")
		d.settle(ack, others...)
		if d.readAll(); d.describe().Holds.GetUnreadable() != 1 {
			t.Errorf("%v", d.describe())
		}
		virtual.Sleep(time.Minute)
		for _, want := range []string{"a1/2", "a2/1"} {
			jobs := d.await(10)
			d.want(jobs, want)
			d.settle(ack, jobs...)
		}
	})
}

// withShortRetention runs f with a topic t that keeps its records for a minute.
func withShortRetention(t *testing.T, f func(*testing.T, *session)) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": "4s"}); err != nil {
			t.Fatal(err)
		}
		f(t, d)
	})
}

func (d *session) awaitRetention(records uint64) {
	d.t.Helper()
	eventually(d.t, "retention", func() bool { return d.start() >= records })
}

func TestWaitingJobsSurviveRetentionOrAreReported(t *testing.T) {
	withShortRetention(t, func(t *testing.T, d *session) {
		d.produce("t", "retried")
		d.produceDelayed(time.Minute, "delayed")
		d.failAll(1, time.Minute)
		d.readAll()
		d.setPaused(true)
		virtual.Sleep(10 * time.Second) // until no read is in flight
		d.produceDelayed(time.Minute, "unread")
		d.awaitRetention(3)
		if q := d.describe(); q.Missed != 1 || q.Depth != 2 {
			t.Errorf("a paused queue reports %v", q)
		}
		virtual.Sleep(time.Minute)
		d.setPaused(false)
		d.want(d.all(), "delayed/1", "retried/2")
	})
}

func (d *session) trimBefore(start logreader.Start) {
	d.t.Helper()
	topic, err := d.Topics.Lookup("t")
	if err != nil {
		d.t.Fatal(err)
	}
	plan, err := topic.PlanTrim(d.t.Context(), start)
	if err == nil {
		_, err = topic.Trim(d.t.Context(), logreader.Start{Kind: logreader.StartCursor, Cursor: plan.Before})
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestTrimRemovesWaitingJobsThatRetentionHasRemovedFromLog(t *testing.T) {
	for _, kind := range []logreader.StartKind{logreader.StartEnd, logreader.StartTime} {
		withShortRetention(t, func(t *testing.T, d *session) {
			before := d.Now()
			virtual.Sleep(time.Second)
			d.produce("t", "retried")
			d.produceDelayed(time.Minute, "delayed")
			d.failAll(1, time.Minute)
			d.awaitRetention(2)
			d.trimBefore(logreader.Start{Kind: logreader.StartTime, Time: before})
			if virtual.Sleep(time.Second); d.describe().Depth != 2 {
				t.Errorf("a trim has removed later jobs: %v", d.describe())
			}
			d.trimBefore(logreader.Start{Kind: kind, Time: d.Now()})
			d.wantNoPages()
			d.wantMissed(2, 0)
			virtual.Sleep(time.Minute)
			d.wantAll()
		})
	}
}

func TestErasureRemovesTrimmedJobsFromRunsOfUnloadedQueue(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
		d.produceDelayed(time.Hour, "secret")
		virtual.Sleep(time.Second)
		between := d.Now()
		d.produceDelayed(time.Hour, "kept")
		d.produceDelayed(20*time.Second, "leased")
		d.readAll()
		virtual.Sleep(20 * time.Second)
		d.wantAll("leased")
		d.close()
		d = openWith(t, fs, 0, coordinator.Config{})
		d.trimBefore(logreader.Start{Kind: logreader.StartTime, Time: between})
		eventually(t, "the erasure", func() bool {
			swept, err := d.SweepDeleted(t.Context())
			return swept && err == nil
		})
		if d.stores("secret") || !d.stores("kept") {
			t.Errorf("after the erasure, the secret is stored: %t, and the other job: %t", d.stores("secret"), d.stores("kept"))
		}
		d.want(d.all(), "leased/2")
	})
}

func TestPurgeAndDeleteRemovePages(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		for _, remove := range []func(){
			func() { d.resetQueue(1, true) },
			func() {
				ask[wire.Message](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
			},
		} {
			d.produce("t", "retried")
			d.produceDelayed(time.Hour, "delayed")
			d.failAll(1, time.Hour)
			if d.readAll(); !slices.Equal(d.peekAll(true), []string{"delayed", "retried"}) || !d.stores("retried") {
				t.Errorf("peek lists %q", d.peekAll(true))
			}
			remove()
			d.wantNoPages()
		}
	})
}

func TestRunsFollowMovedQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceDelayed(time.Minute, "a", "b")
		c.readAll()
		c.mustMove(1)
		if c.readAll(); len(c.pageKeys(0)) > 0 || len(c.pageKeys(1)) == 0 {
			t.Errorf("the old side store has %d pages, and the new one %d", len(c.pageKeys(0)), len(c.pageKeys(1)))
		}
		virtual.Sleep(time.Minute)
		c.settle(ack, c.wantAll("a", "b")...)
		c.wantNoPages()
	})
}

func TestShardsOfOrderedQueueDivideItsRuns(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const keys = 30
		c.set("order", "key")
		c.produceJobs(0, 3*keys, keys, 0)
		c.failAll(keys, 2*time.Minute)
		c.readAll()
		// The other shards must keep reading the first one's runs for as long as they cannot write their own.
		c.drop(func(op operation) bool { return op.writesTo(statestore.SideStore(1)) })
		newWorker(c).shardQueue()
		c.readAll()
		c.crashAndHeal()
		c.readAll()
		if q := c.describe(); q.Depth != 3*keys || q.Delayed != keys || len(c.peekAll(true)) != keys {
			t.Errorf("%v", q)
		}
		virtual.Sleep(2 * time.Minute)
		c.ackInOrder(3*keys, keys)
		c.wantNoPages()
	})
}

func TestUnreadableJobsAreParkedWithoutPayloadsOnceWindowIsFull(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produceJobs(0, rq.Window, 1, 0)
		jobs := c.all()
		c.drop(func(op operation) bool { return op.topic == "t" })
		for some := range slices.Chunk(jobs, 1000) {
			c.retryAfter(time.Minute, some...)
		}
		if virtual.Sleep(5 * time.Second); len(c.pageKeys(0)) == 0 {
			t.Error("no job was parked")
		}
		c.heal()
		virtual.Sleep(time.Minute)
		seen := map[int]bool{}
		c.each(rq.Window, func(jobs []*quirev1.QueueRecord) {
			for _, job := range jobs {
				seen[jobNumber(job)] = true
			}
			c.settle(ack, jobs...)
		})
		if len(seen) != rq.Window {
			t.Errorf("%d distinct jobs", len(seen))
		}
	})
}

func TestRetryStaysInQueueUntilItsRunIsStored(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.drop(func(op operation) bool { return op.writesTo(statestore.SideStore(0)) })
		c.retryAfter(11*time.Second, c.lease("a"))
		c.crashAndHeal()
		c.want(c.await(1), "a/2")
	})
}

// The stored state still has the job in its run, so that run must outlive the ack.
func TestPagesAreDeletedOnlyAfterStateIsDurable(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.retryAfter(11*time.Second, c.lease("a"))
		virtual.Sleep(11 * time.Second)
		job := c.await(1)[0]
		c.drop(operation.writesQueueState)
		c.background.Go(func() { c.confirms(ack, job) })
		c.crashAndHeal()
		c.want(c.await(1), "a/2")
	})
}

func TestRetriesOnDiskSurviveEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "key"))
		r.send(wire.TypeAlterQueueRequest, alterRequest("backoff", "11s"))
		r.produce("t", "a1", "b1", "a2")
		w, acked, failed := newWorker(r.cluster), map[byte]byte{}, map[string]bool{}
		w.process([]string{"a1", "a2", "a3", "b1"}, func(job *quirev1.QueueRecord) bool {
			key, n := job.Value[0], job.Value[1]-'0'
			if n < acked[key] || n > acked[key]+1 {
				t.Fatalf("%s is delivered after the ack of %c%d", job.Value, key, acked[key])
			}
			if n == 1 && !failed[string(job.Value)] {
				failed[string(job.Value)] = true
				if w.settle(nack, job); key == 'b' {
					<-time.After(200 * time.Millisecond)
					r.produce("t", "a3")
					_ = r.move(1) // the fault may interrupt the move
				}
			} else if w.settle(ack, job) {
				acked[key] = n
			}
			return acked[key] == n
		})
		r.finish()
		w.ackAll()
		r.wantNoPages()
	})
}

func TestRedrivenJobWaitsForRetryOnDiskAndOutlivesTrim(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.produce("t", "job")
		d.redrive(d.reject(d.await(1)...))
		d.failAll(1, time.Minute)
		d.readAll()
		d.trimAll()
		if virtual.Sleep(time.Minute); !d.stores("job") {
			t.Error("the job is not in a run")
		}
		jobs := d.all()
		if d.want(jobs, "job/2"); len(jobs) != 1 || !jobs[0].Redriven {
			t.Errorf("claimed %v", jobs)
		}
	})
}

func TestCachedPagesCountTowardsMemoryAndAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1 << 20
		d := openWith(t, vfs.NewMem(), 0, coordinator.Config{ReadAheadBytes: limit})
		d.create("t")
		d.produceJobs(0, 20_000, 1, time.Hour)
		d.readAll()
		for _, state := range []string{"active", "resting"} {
			for m := (&quirev1.PeekQueueRequest{Topic: "t", Queue: "q", Delayed: true, Limit: 1000}); ; {
				if m.After = ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, m).Next; m.After == "" {
					break
				}
			}
			if used := d.ReadAheadBytes(); used == 0 || used > limit/2 {
				t.Errorf("the pages of the %s queue use %d bytes", state, used)
			}
			if virtual.Sleep(time.Minute); d.ReadAheadBytes() != 0 {
				t.Errorf("a minute after the %s queue was read, it uses %d bytes", state, d.ReadAheadBytes())
			}
		}
	})
}
