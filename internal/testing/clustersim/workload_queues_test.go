//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
)

// jobLease is the lease of all workers. It is shorter than expiryTime.
const jobLease = 8 * time.Second

// queueModel knows what the workers of a queue have done with its jobs.
type queueModel struct {
	*actor
	settled              *view
	ackedAt, leasedUntil map[int]time.Time
	dead                 map[int]bool
}

// queueWorkload claims jobs, and acknowledges, returns, rejects or abandons them.
func queueWorkload(w *world) {
	l := w.newLog("jobs")
	w.configureQueue(l.topic, chance(2))
	m := &queueModel{
		actor: w.slowActor("workers"), settled: l.view("workers"),
		ackedAt: map[int]time.Time{}, leasedUntil: map[int]time.Time{}, dead: map[int]bool{},
	}
	for range 3 {
		q := w.client(m.name).Queue(l.topic, "q")
		w.poll(func(ctx context.Context) {
			for _, job := range m.claim(ctx, q) {
				m.settle(ctx, job)
			}
		})
	}
	w.finalChecks = append(w.finalChecks, func() { w.expectEmptyQueue(l.topic) })
	w.finally("job-lost", m.settled.complete)
	w.finally("dead-letters", func(ctx context.Context) error {
		letters, err := client.Collect(w.admin.Queue(l.topic, "q").DeadLetters(ctx))
		if err == nil && len(letters) != len(m.dead) {
			return fmt.Errorf("%d dead letters for %d rejected jobs", len(letters), len(m.dead))
		}
		return err
	})
	operator := w.client("letters").Queue(l.topic, "q")
	w.writers.Go(func() {
		for sleep(w.writing, between(2*time.Second, 20*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 10*time.Second)
			w.compareLetterListings(ctx, operator)
			_, _ = client.Collect(operator.Jobs(ctx, pick(client.ListReady, client.ListRetrying, client.ListBlocked))) // must not disturb the queue
			cancel()
		}
	})
}

// compareLetterListings checks that a search is in time order and has all earlier dead letters, in a queue that keeps them all.
func (w *world) compareLetterListings(ctx context.Context, q *client.Queue) {
	earlier, _ := client.Collect(q.DeadLetters(ctx))
	sorted, err := client.Collect(q.SearchDeadLetters(ctx, client.DeadLetterQuery{}))
	if err != nil {
		return // a fault or an older node
	}
	if !slices.IsSortedFunc(sorted, func(a, b client.DeadLetter) int { return a.Died.Compare(b.Died) }) {
		w.failf("dead-letters", "a search is not in time order: %v", sorted)
	}
	for _, letter := range earlier {
		// A letter that is written again after a failover gets a later time, and a search that has read it before skips it.
		job, err := q.JobStatus(ctx, letter.ID)
		listed := slices.ContainsFunc(sorted, func(l client.DeadLetter) bool { return l.ID == letter.ID })
		if err == nil && (job.ID != letter.RecordID || !listed && job.Died.Equal(letter.Died)) {
			w.failf("dead-letters", "dead letter %s of job %s is %+v; listed in a search: %v", letter.ID, letter.RecordID, job, listed)
		}
	}
}

func (m *queueModel) claim(ctx context.Context, q *client.Queue) []client.Job {
	w, requested := m.w, time.Now()
	jobs, err := q.Claim(ctx, 20, client.ClaimLease(jobLease), client.ClaimMaxWait(3*time.Second))
	m.failed(err)
	for _, job := range jobs {
		n := number(job.Value)
		if at, ok := m.ackedAt[n]; ok && at.Before(requested) {
			w.failf("ack-not-final", "job %d was delivered %v after its ack, as attempt %d", n, time.Since(at), job.Attempt)
		}
		if w.injected == 0 && w.phase == "storm" && time.Now().Before(m.leasedUntil[n]) {
			w.failf("lease-vanished", "job %d was delivered %v before its lease ended, without a fault", n, time.Until(m.leasedUntil[n]))
		}
		m.leasedUntil[n] = requested.Add(jobLease)
	}
	return jobs
}

func (m *queueModel) settle(ctx context.Context, job client.Job) {
	switch n := number(job.Value); {
	case job.Attempt == 1 && chance(60): // the lease expires
	case job.Attempt == 1 && chance(30):
		delete(m.leasedUntil, n)
		m.note(job.Nack(ctx, "later", between(time.Millisecond, 10*time.Second)))
	case n%37 == 0:
		m.settled.seen[n], m.dead[n] = true, true
		m.note(job.Reject(ctx, "poison"))
	default:
		m.settled.seen[n] = true
		if m.note(job.Ack(ctx)) {
			m.ackedAt[n] = time.Now()
		}
	}
}

// processJobs starts a worker that passes each job to check, and marks it as seen.
func (v *view) processJobs(check func(client.Job)) {
	v.w.configureQueue(v.topic, false)
	a := v.w.slowActor(v.name)
	v.w.consume(a.name, false, func(ctx context.Context) error {
		return a.Queue(v.topic, "q").Process(ctx, func(_ context.Context, job client.Job) error {
			check(job)
			v.seen[number(job.Value)] = a.note(nil)
			return nil
		}, client.ProcessWorkers(4), client.ClaimLease(jobLease))
	})
}

// purgeWorkload checks that a purge removes all earlier jobs and no later one.
func purgeWorkload(w *world) {
	l, purger, worker := w.emptyLog("purged"), w.actor("purger"), w.actor("purged-worker")
	w.configureQueue(l.topic, false)
	delivered := l.view(worker.name)
	var removed, attempted int // lengths of l.acked at the last successful purge, and at the last attempt
	w.repeat(func(ctx context.Context) {
		if l.write(ctx, purger, l.next()) && !w.steady && chance(5) {
			attempted = len(l.acked)
			if _, err := purger.Queue(l.topic, "q").Purge(ctx); purger.note(err) {
				removed = attempted
			}
		}
	})
	w.poll(func(ctx context.Context) {
		gone := l.acked[:removed]
		jobs, err := worker.Queue(l.topic, "q").Claim(ctx, pick(1, 10), client.ClaimLease(jobLease))
		worker.note(err)
		for _, job := range jobs {
			if slices.Contains(gone, number(job.Value)) {
				w.failf("purged-job", "job %d was delivered after a purge", number(job.Value))
			}
			delivered.seen[number(job.Value)] = true
			worker.note(job.Ack(ctx))
		}
	})
	w.finally("job-lost", func(context.Context) error { return delivered.has(l.acked[attempted:]) })
}

// configureQueue creates the topic's queue "q", which retries jobs without a limit.
func (w *world) configureQueue(topic string, ordered bool) {
	settings := map[string]string{"max-attempts": "0"}
	if ordered {
		settings["order"] = "key"
	}
	w.logf("queue of %s: %v", topic, settings)
	w.eventually("create", func(ctx context.Context) error { _, err := w.admin.Queue(topic, "q").Alter(ctx, settings); return err })
}

// expectEmptyQueue waits for as long as the queue's depth falls.
func (w *world) expectEmptyQueue(topic string) {
	for lowest := ^uint64(0); lowest > 0; time.Sleep(time.Second) {
		w.eventually("queue-stuck", func(ctx context.Context) error {
			d, err := w.admin.Queue(topic, "q").Describe(ctx)
			if err != nil || d.Depth >= lowest {
				return fmt.Errorf("%s: %+v, counts %+v, holds %+v, error %v", topic, d, d.Counts, d.Holds, err)
			}
			lowest = d.Depth
			return nil
		})
	}
}
