//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/state/queue"
)

const (
	// These are the limits of a queue with the trait "job-limits". The rate is per second.
	maxConcurrency, maxRate = 5, 20
	// limitTolerance allows for the difference between the workers' clock and the queue's.
	limitTolerance = 200 * time.Millisecond
)

// mixQueue is the queue "q" of a mix, and the model of its jobs.
type mixQueue struct {
	*mix
	workers *actor
	// started has the first delivery of each job.
	started *view
	// running holds the job of each line that has been delivered, and is not in finished.
	running map[line]int
	// finished holds the jobs for which an ack or a rejection has been sent, and done only the former.
	finished, done map[int]bool
	ackedAt        map[int]time.Time
	// nacked holds the jobs with a confirmed nack.
	nacked map[int]bool

	// pausedAt is the time of a confirmed pause, and limitedAt that of the confirmed limits. They are zero otherwise.
	pausedAt, limitedAt time.Time
	// deliveries has those that were requested after limitedAt, and may still count towards a limit.
	deliveries []*delivery
}

// delivery is a lease, which began after requested and lasted at least until the other time.
type delivery struct{ requested, until time.Time }

func (m *mix) newQueue(name string) *mixQueue {
	q := &mixQueue{mix: m, started: m.view(name), running: map[line]int{}, finished: map[int]bool{}, done: map[int]bool{}, ackedAt: map[int]time.Time{}}
	q.nacked = map[int]bool{}
	q.started.unordered = !m.has("ordered-jobs")
	return q
}

func (m *mix) startQueue() *mixQueue {
	w, q := m.w, m.newQueue("mix-workers")
	q.workers = w.slowActor(q.started.name)
	w.configureQueue(m.topic, m.has("ordered-jobs"))
	operator := w.client("mix-operator").Queue(m.topic, "q")
	if m.has("backoff") {
		w.eventually("create", func(ctx context.Context) error {
			_, err := operator.Alter(ctx, map[string]string{"backoff": pick("1s", "11s")}) // a long wait is stored on disk
			return err
		})
	}
	for range 3 {
		worker := w.client(q.workers.name).Queue(m.topic, "q")
		w.poll(func(ctx context.Context) {
			for q.work(ctx, worker) {
			}
		})
	}
	if m.has("job-limits") {
		q.operate(func(ctx context.Context) { q.limit(ctx, operator) })
	}
	if m.has("paused-jobs") {
		q.operate(q.pauser(operator))
	}
	if m.has("redriven-jobs") {
		q.operate(func(ctx context.Context) {
			m.redrivingUntil = time.Now().Add(eventualTimeout)
			_, _ = operator.RedriveAll(ctx) // the next call redrives the rest
			m.redrivingUntil = time.Now()
		})
	}
	w.finalChecks = append(w.finalChecks, func() { w.expectEmptyQueue(m.topic) })
	w.finally("job-lost", q.expectFinished)
	if m.has("committed-jobs") {
		w.finally("job-sum", q.started.expectSum)
	}
	return q
}

// operate calls step every few seconds, until the readers stop.
func (q *mixQueue) operate(step func(context.Context)) {
	w := q.w
	w.readers.Go(func() {
		for sleep(w.reading, between(2*time.Second, 15*time.Second)) {
			ctx, cancel := context.WithTimeout(w.reading, 10*time.Second)
			step(ctx)
			cancel()
		}
	})
}

// limit sets the limits at some time, so that the queue may have been sharded before.
func (q *mixQueue) limit(ctx context.Context, operator *client.Queue) {
	if !q.limitedAt.IsZero() || q.has("sharded-jobs") && !chance(3) {
		return
	}
	if _, err := operator.Alter(ctx, map[string]string{"max-concurrency": fmt.Sprint(maxConcurrency), "max-rate": fmt.Sprint(maxRate, "/s")}); err == nil {
		q.limitedAt = time.Now()
	}
}

// pauser returns a step that pauses the queue for a while. A request that has failed may take effect at any later time, so
// every step ends with a resume, and pauses are no longer checked once a resume has failed.
func (q *mixQueue) pauser(operator *client.Queue) func(context.Context) {
	certain := true
	return func(ctx context.Context) {
		if !q.w.steady && operator.Pause(ctx) == nil {
			if certain {
				q.pausedAt = time.Now()
			}
			sleep(ctx, between(500*time.Millisecond, 5*time.Second))
		}
		q.pausedAt = time.Time{}
		if operator.Resume(ctx) != nil {
			certain = false
		}
	}
}

// work claims jobs and handles them concurrently. It reports whether the worker should claim again without a pause.
func (q *mixQueue) work(ctx context.Context, worker *client.Queue) bool {
	requested := time.Now()
	jobs, err := worker.Claim(ctx, pick(1, 20, 20), client.ClaimLease(jobLease), client.ClaimMaxWait(3*time.Second))
	if !q.workers.failed(err) && q.has("backoff", "job-limits", "paused-jobs") {
		q.workers.note(nil) // all jobs may have to wait
	}
	var handlers sync.WaitGroup
	for _, job := range jobs {
		q.checkOrder(job)
		d := q.checkDelivery(job, requested)
		if q.nacked[numberOf(job.Record)] {
			handlers.Go(func() { q.checkErrors(ctx, worker, job) })
		}
		handlers.Go(func() {
			if q.w.phase == "storm" && q.has("sharded-jobs") {
				sleep(ctx, between(10*time.Millisecond, 2*time.Second)) // so that keys have waiting jobs when the queue is sharded
			}
			if job.Attempt > 1 || q.w.steady || !chance(80) { // or else the lease expires
				d.until = time.Now()
				q.workers.note(q.settle(ctx, worker, job))
			}
		})
	}
	handlers.Wait()
	return len(jobs) > 0
}

// checkOrder checks that an ordered queue delivers the jobs of a line in order, each once the previous one is finished.
func (q *mixQueue) checkOrder(job client.Job) {
	n := numberOf(job.Record)
	if q.started.seen[n] {
		return
	}
	q.started.add(job.Record)
	at := q.writes[n].line
	if other := q.running[at]; other != 0 && !q.finished[other] && q.started.keepsOrder(other, n) && !q.mayBeGone(other) {
		q.w.failf("order", "job %d of %v was delivered before job %d was finished", n, at, other)
	}
	q.running[at] = n
}

// checkErrors checks that a job has the error of its confirmed nack, unless it is done or later errors have replaced that one.
func (q *mixQueue) checkErrors(ctx context.Context, worker *client.Queue, job client.Job) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	s, err := worker.JobStatus(ctx, job.ID)
	if err != nil || s.State == client.JobDone || len(s.Errors()) == queue.MaxErrors || q.w.firstLevel() < feature.Latest {
		return
	}
	want := fmt.Sprint("job ", numberOf(job.Record), " failed")
	if !slices.ContainsFunc(s.Errors(), func(e client.JobError) bool { return e.Reason == want }) {
		q.w.failf("job-errors", "the %s job has the errors %v, and not %q", s.State, s.Errors(), want)
	}
}

// checkDelivery checks that no ack, pause or limit forbids the delivery.
func (q *mixQueue) checkDelivery(job client.Job, requested time.Time) *delivery {
	w, n, d := q.w, numberOf(job.Record), &delivery{requested, requested.Add(jobLease)}
	before := func(t time.Time) bool { return !t.IsZero() && t.Before(requested) }
	if before(q.ackedAt[n]) {
		w.failf("ack-not-final", "job %d was delivered %v after its ack, as attempt %d", n, time.Since(q.ackedAt[n]), job.Attempt)
	}
	q.checkErasableJob(q.started.name, job, requested)
	if before(q.pausedAt) {
		w.failf("paused-job", "job %d was delivered %v after a pause", n, time.Since(q.pausedAt))
	}
	if !before(q.limitedAt) {
		return d
	}
	q.deliveries = slices.DeleteFunc(append(q.deliveries, d), func(d *delivery) bool { return time.Since(d.requested) > jobLease })
	leased, recent := 0, 0
	for _, d := range q.deliveries {
		if time.Until(d.until) > limitTolerance {
			leased++
		}
		if time.Since(d.requested) < time.Second-limitTolerance {
			recent++
		}
	}
	if leased > maxConcurrency || recent > maxRate {
		w.failf("job-limits", "%d jobs are leased, and %d were delivered within a second", leased, recent)
	}
	return d
}

func (q *mixQueue) settle(ctx context.Context, worker *client.Queue, job client.Job) (err error) {
	n, mayFail := numberOf(job.Record), job.Attempt == 1 && !q.w.steady
	if mayFail && q.has("backoff") && chance(30) {
		err = job.Nack(ctx, fmt.Sprint("job ", n, " failed"), 0)
		q.nacked[n] = q.nacked[n] || err == nil
		return err
	}
	if q.finished[n] = true; mayFail && q.has("redriven-jobs") && !q.done[n] && chance(15) {
		return job.Reject(ctx, "poison")
	}
	if q.done[n] = true; q.has("committed-jobs") {
		var tx client.Tx
		tx.Add(sumsTopic, []byte(q.started.name), 1)
		err = worker.Commit(ctx, &tx, job.Receipt)
	} else {
		err = job.Ack(ctx)
	}
	if err == nil {
		q.ackedAt[n] = time.Now()
	}
	return err
}

// expectFinished returns an error unless every job has been acknowledged, and the queue is empty.
func (q *mixQueue) expectFinished(ctx context.Context) error {
	if i := slices.IndexFunc(q.acked, func(n int) bool { return !q.done[n] && !q.started.mayLack(n) }); i >= 0 {
		return fmt.Errorf("job %d is not done; it was delivered: %t", q.acked[i], q.started.seen[q.acked[i]])
	}
	d, err := q.w.admin.Queue(q.topic, "q").Describe(ctx)
	removable := slices.DeleteFunc(slices.Collect(maps.Keys(q.writes)), func(n int) bool { return !q.mayBeGone(n) })
	if err == nil && (d.Depth+d.Dead > 0 || int(d.Missed) > len(removable)) {
		return fmt.Errorf("all jobs are done, but the queue is %+v", d)
	}
	if q.has("sharded-jobs") && len(d.Brokers) > 1 {
		q.w.exercised["mix:sharded-jobs"] = true
	}
	return err
}
