//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
)

// maxHeldJobs limits the dead letters and retries of a heldQueue.
const maxHeldJobs = 60

// heldQueue is a queue whose jobs become dead letters, or retries that outlast the run. Both have copies of their records.
type heldQueue struct {
	*mix
	worker *actor
	jobs   *client.Queue
	// rejected is true for the jobs that have been listed as dead letters. From then on, only an erasure may remove them.
	rejected map[int]bool
	// waiting has the IDs of the retries.
	waiting map[int]string
}

func (m *mix) holdJobs() {
	w, a := m.w, &actor{w: m.w, name: "mix-holder"}
	q := &heldQueue{m, a, w.client(a.name).Queue(m.topic, "held"), map[int]bool{}, map[int]string{}}
	w.writers.Go(func() {
		for len(q.rejected)+len(q.waiting) < maxHeldJobs && w.pause(w.writing) {
			if q.work(w.writing); chance(5) {
				_ = q.expectLetters(w.writing) // the latest may not be written yet
			}
		}
	})
	w.finally("held-letters", q.expectLetters)
	w.finally("held-retries", q.expectRetries)
}

func (q *heldQueue) work(ctx context.Context) {
	a, requested := q.worker, time.Now()
	jobs, err := q.jobs.Claim(ctx, 2, client.ClaimLease(jobLease))
	a.note(err)
	for _, job := range jobs {
		q.checkErasableJob(a.name, job, requested)
		if n := numberOf(job.Record); n%2 == 0 && a.note(job.Reject(ctx, "held")) {
			q.rejected[n] = false
		} else if n%2 == 1 && a.note(job.Nack(ctx, "held", 24*time.Hour)) {
			q.waiting[n] = job.ID
		}
	}
}

// expectLetters checks the content of the dead letters, and returns an error if one is missing.
func (q *heldQueue) expectLetters(ctx context.Context) error {
	v, requested := q.view("the dead letters"), time.Now()
	v.unordered = true
	letters, err := client.Collect(q.jobs.DeadLetters(ctx))
	for _, letter := range letters {
		q.checkNotErased(v.name, letter.Record, requested)
		v.add(letter.Record)
		q.rejected[numberOf(letter.Record)] = true
	}
	for n, listed := range q.rejected {
		if err == nil && !v.seen[n] && (!q.mayBeGone(n) || listed && n > q.erasable[q.writes[n].key]) {
			err = fmt.Errorf("dead letter %d is missing; it was listed before: %t", n, listed)
		}
	}
	return err
}

// expectRetries returns an error if a retry has ended although its record must still exist.
func (q *heldQueue) expectRetries(ctx context.Context) error {
	for n, id := range q.waiting {
		if q.mayBeGone(n) {
			continue
		}
		if s, err := q.jobs.JobStatus(ctx, id); err != nil || s.State == client.JobDone {
			return fmt.Errorf("the retry of job %d is %q, error %v", n, s.State, err)
		}
	}
	return nil
}
