package coordinator_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	showJob   = quirev1.JobRequest_ACTION_UNSPECIFIED
	cancelJob = quirev1.JobRequest_ACTION_CANCEL
	runJob    = quirev1.JobRequest_ACTION_RUN
)

// enqueue appends jobs whose keys are the first letters of their values, and returns their IDs.
func (d *session) enqueue(delay time.Duration, values ...string) []string {
	d.t.Helper()
	b := batch.NewBuilder(batch.Options{})
	for _, v := range values {
		r := &batch.Record{Key: []byte(v[:1]), Value: []byte(v)}
		if delay > 0 {
			r.NotBefore = d.Now().Add(delay)
		}
		if err := b.Add(r); err != nil {
			d.t.Fatal(err)
		}
	}
	return d.appendForIDs(b).IDs
}

func (d *session) appendForIDs(b *batch.Builder) (result leader.Result) {
	d.t.Helper()
	done := make(chan error, 1)
	d.Topics.Produce(topics.ProduceRequest{Topic: "t", Batch: b.Finish(), WantIDs: true}, func(res leader.Result, err error) {
		result = res
		done <- err
	})
	if err := <-done; err != nil {
		d.t.Fatal(err)
	}
	return result
}

// wantJob sends a request about a job. want is the state and its flags, or the reason or code of the error.
func (d *session) wantJob(action quirev1.JobRequest_Action, id, want string) {
	d.t.Helper()
	res, err := d.Handle(d.t.Context(), wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: id, Action: action})
	got := string(status.CodeOf(err))
	if reason := status.ReasonOf(err); reason != "" {
		got = string(reason)
	}
	if err == nil {
		job := res.(*quirev1.JobResponse)
		got = view.JobState(job.State)
		for i, set := range []bool{job.Canceled, job.Unread, job.Blocked, job.Redriven, job.Committing} {
			if set {
				got += " " + []string{"canceled", "unread", "blocked", "redriven", "committing"}[i]
			}
		}
	}
	if got != want {
		d.t.Fatalf("%v of job %s: got %q, want %q (%v)", action, id, got, want, err)
	}
}

// jobSituations each leave the job "a2" in one place, and return its ID. All other jobs are leased or finished.
var jobSituations = map[string]struct {
	state   string
	prepare func(d *session) string
}{
	"unread":         {"waiting unread", func(d *session) string { return d.enqueue(0, "a2")[0] }},
	"unread delayed": {"delayed unread", func(d *session) string { return d.enqueue(time.Hour, "a2")[0] }},
	"parked": {"delayed", func(d *session) string {
		id := d.enqueue(time.Hour, "a2")[0]
		d.readAll()
		return id
	}},
	"leased": {"leased", func(d *session) string {
		d.enqueue(0, "a2")
		return d.claim(1, time.Second)[0].Id
	}},
	"retry in memory": {"delayed", func(d *session) string {
		id := d.enqueue(0, "a2")[0]
		d.retryAfter(5*time.Second, d.await(1)...)
		return id
	}},
	"retry on disk": {"delayed", func(d *session) string {
		id := d.enqueue(0, "a2")[0]
		d.retryAfter(time.Hour, d.await(1)...)
		d.readAll()
		return id
	}},
	"redriven": {"waiting redriven", func(d *session) string {
		id := d.enqueue(0, "a2")[0]
		d.redrive(d.reject(d.await(1)...))
		return id
	}},
}

func eachJobSituation(t *testing.T, f func(d *txSession, id, state string)) {
	for name, s := range jobSituations {
		for _, order := range []string{"none", "key"} {
			t.Run(name+"/"+order, func(t *testing.T) {
				withTxSession(t, func(_ *testing.T, d *txSession) {
					d.set("order", order)
					id := s.prepare(d.session)
					d.wantJob(showJob, id, s.state)
					f(d, id, s.state)
				})
			})
		}
	}
}

func TestCanceledJobIsNeverDelivered(t *testing.T) {
	eachJobSituation(t, func(d *txSession, id, _ string) {
		d.wantJob(cancelJob, id, "done canceled")
		d = d.crash()
		d.wantJob(showJob, id, "done canceled")
		d.wantJob(cancelJob, id, "done canceled")
		d.wantJob(runJob, id, "job_done")
		d.enqueue(0, "a3")
		next := d.await(10)
		d.want(next, "a3/1")
		d.settle(ack, next...)
		virtual.Sleep(time.Second)
		d.wantJob(showJob, id, "done canceled")
		d.close()
		later := openAt(d.t, d.fs, 2*time.Hour)
		later.readAll()
		later.wantJob(showJob, id, "done")
		if q := later.describe(); q.Depth != 0 {
			d.t.Errorf("%v", q)
		}
	})
}

func TestJobThatIsRunNowIsDeliveredOnce(t *testing.T) {
	eachJobSituation(t, func(d *txSession, id, state string) {
		d.wantJob(runJob, id, strings.Replace(state, "delayed", "waiting", 1))
		d = d.crash()
		jobs := d.claim(10, 0)
		if len(jobs) != 1 || jobs[0].Id != id {
			d.t.Fatalf("claimed %v", jobs)
		}
		d.settle(ack, jobs...)
		d.wantJob(showJob, id, "done")
		d.wantJob(cancelJob, id, "job_done")
		d.close()
		openAt(d.t, d.fs, 2*time.Hour).readAll()
	})
}

func TestRedrivenJobIsFoundBeforeItIsLoaded(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		ids := d.enqueue(0, "a", "b")
		redrive := d.reject(d.await(2)...)
		d.wantJob(showJob, ids[0], "dead")
		d.wantJob(cancelJob, ids[0], "job_dead")
		d.wantJob(runJob, ids[0], "job_dead")
		// A full window keeps the queue from loading them.
		d.produceJobs(0, rq.Window, 1, 0)
		var held []*quirev1.QueueRecord
		d.each(rq.Window, func(jobs []*quirev1.QueueRecord) { held = jobs })
		d.redrive(redrive)
		d.wantJob(showJob, ids[0], "waiting redriven")
		d.wantJob(cancelJob, ids[0], "done canceled")
		d.settle(ack, held...)
		d.want(d.await(10), "b/1")
	})
}

func TestJobIsCanceledOrCommitted(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		ids := d.enqueue(0, "a", "b")
		jobs := d.await(2)
		d.wantJob(cancelJob, ids[0], "done canceled")
		d.wantOutcome(adding(1, jobs[0]), "stale_receipt")
		d.stall(adding(5, jobs[1]))
		d.wantJob(showJob, ids[1], "leased committing")
		d.wantJob(cancelJob, ids[1], "job_committing")
		d = d.crash()
		d.wantJob(cancelJob, ids[1], "job_committing")
		d.drain()
		d.wantJob(cancelJob, ids[1], "job_done")
		d.wantSum(5)
	})
}

func TestRunAndCancelKeepKeyOrder(t *testing.T) {
	for _, wait := range []time.Duration{9 * time.Second, time.Hour} { // in memory, and on disk
		inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
			d.set("order", "key")
			ids := append(d.enqueue(0, "a1", "a2", "a3"), d.enqueue(time.Hour, "a4")...)
			d.retryAfter(wait, d.await(1)...)
			d.readAll()
			d.wantJob(runJob, ids[2], "waiting blocked")
			d.wantJob(runJob, ids[3], "waiting blocked")
			d.wantJob(cancelJob, ids[1], "done canceled")
			d.readAll()
			d.wantJob(runJob, ids[0], "waiting")
			for _, want := range []string{"a1/2", "a3/1", "a4/1"} {
				jobs := d.await(10)
				d.want(jobs, want)
				d.settle(ack, jobs...)
			}
		})
	}
}

func TestCancelOfWaitingJobReleasesItsKey(t *testing.T) {
	inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
		d.set("order", "key")
		ids := d.enqueue(0, "a1", "a2")
		d.retryAfter(time.Hour, d.await(1)...)
		d.readAll()
		d.wantJob(cancelJob, ids[0], "done canceled")
		d.want(d.await(10), "a2/1")
	})
}

func TestJobsAreFoundInEveryShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, order := range []string{"none", "key"} {
			d := openTrio(t, vfs.NewMem(), 0)
			d.create("t")
			d.set("order", order)
			before := d.enqueue(time.Hour, oneEach('a', "1")...)
			d.readAll()
			d.cut()
			if err := d.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
				t.Fatal(err)
			}
			dead := d.enqueue(0, oneEach('a', "2")...)
			redrive := d.reject(d.wantAll(oneEach('a', "2")...)...)
			unread := d.enqueue(time.Hour, oneEach('a', "3")...)
			d.wantJob(showJob, dead[2], "dead")
			d.redrive(redrive)
			for i := range 3 {
				d.wantJob(cancelJob, dead[i], "done canceled")
				d.wantJob(cancelJob, unread[i], "done canceled")
				d.wantJob(showJob, before[i], "delayed")
				if _, err := d.Handle(t.Context(), wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: before[i], Action: runJob}); err != nil {
					t.Fatal(err)
				}
			}
			virtual.Sleep(time.Second)
			d.settle(ack, d.wantAll(oneEach('a', "1")...)...)
			d.wantJob(showJob, before[2], "done")
			if q := d.describe(); q.Depth != 0 {
				t.Errorf("order %s: %v", order, q)
			}
		}
	})
}

func TestSnoozedReceiptIsStaleAfterJobHasWaitedOnDisk(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		id := d.enqueue(0, "a")[0]
		old := d.await(1)
		m := retryRequest(time.Hour, old...)
		m.Verdict = quirev1.SettleRequest_VERDICT_SNOOZE
		ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m)
		d.readAll()
		d.wantJob(runJob, id, "waiting")
		next := d.await(1)
		d.want(next, "a/1")
		d.Coordinator.HandOver(t.Context(), func(context.Context) {})
		if d.settle(ack, old...) != 1 || d.settle(ack, next...) != 0 {
			t.Error("the old receipt was accepted, or the new one was not")
		}
	})
}

// The first attempt drops the second record, whose sequence number therefore never reaches the log.
func TestRetryOfBatchWithDuplicateMessageReturnsSameIDs(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		send := func() leader.Result {
			b := batch.NewBuilder(batch.Options{Producer: leader.NumberOf([16]byte{1}, 1, 1, 0)})
			for i, id := range []string{"a", "a", "b"} {
				if err := b.AddSequenced(&record.Record{Headers: []record.Header{record.MessageID(id)}}, uint64(i+1)); err != nil {
					t.Fatal(err)
				}
			}
			return d.appendForIDs(b)
		}
		first, second := send(), send()
		if ids := first.IDs; ids[0] != ids[1] || ids[0] == ids[2] || !second.Duplicate || !slices.Equal(ids, second.IDs) {
			t.Errorf("the attempts returned %+v and %+v", first, second)
		}
	})
}

func TestOpenLongPollOfFrozenWorkerGetsNoSuspect(t *testing.T) {
	// With the second lease, the long poll is sent to the coordinator again just before the expiry.
	for _, lease := range []time.Duration{time.Second, coord.MaxLongPoll + 100*time.Millisecond} {
		inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
			d.set("max-attempts", "2")
			d.enqueue(0, "a", "b")
			d.want(d.claim(2, lease), "a/1", "b/1")
			start := time.Now()
			res := ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 600_000})
			if len(res.Records) > 0 || !res.ClaimAgain || time.Since(start) > lease {
				t.Fatalf("the long poll returned %v after %v", res, time.Since(start))
			}
			if jobs := d.claim(2, lease); len(jobs) != 1 || jobs[0].Attempt != 2 {
				t.Errorf("a new claim got %v, want one suspect", jobs)
			}
		})
	}
}

func TestJobIsBlockedOnlyBehindJobOfItsKey(t *testing.T) {
	for _, wait := range []time.Duration{9 * time.Second, time.Hour} { // in memory, and on disk
		inBubble(t, func(_ *testing.T, d *session, _ vfs.FS) {
			d.set("order", "key")
			d.enqueue(0, "a1")
			ids := d.enqueue(2*time.Hour, "a2", "b1")
			d.retryAfter(wait, d.await(1)...)
			d.readAll()
			d.wantJob(runJob, ids[0], "waiting blocked")
			d.wantJob(runJob, ids[1], "waiting")
			d.Coordinator.HandOver(d.t.Context(), func(context.Context) {})
			ids = d.enqueue(0, "a3", "c1")
			d.wantJob(showJob, ids[0], "waiting unread blocked")
			d.wantJob(showJob, ids[1], "waiting unread")
		})
	}
}

func TestSnoozeBeyondLongestDelayIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		id := d.enqueue(0, "a")[0]
		m := retryRequest(2_000_000*time.Hour, d.await(1)...)
		m.Verdict = quirev1.SettleRequest_VERDICT_SNOOZE
		if _, err := d.Handle(t.Context(), wire.TypeSettleRequest, m); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("got %v, want invalid_argument", err)
		}
		d.wantJob(showJob, id, "leased")
		m.Verdict = quirev1.SettleRequest_VERDICT_NACK
		ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m)
		d.wantJob(showJob, id, "delayed")
	})
}

func TestRepeatedCancelKeepsAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openCounted(t, fs)
		id := jobSituations["retry on disk"].prepare(d)
		for i := range 3 {
			if i == 2 {
				d.close()
				d = open(t, fs)
			}
			job := ask[*quirev1.JobResponse](d, wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: id, Action: cancelJob})
			if !job.Canceled || job.Attempts != 1 {
				t.Errorf("cancellation %d returned %v", i+1, job)
			}
		}
	})
}
