//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
)

// retriesModel knows the jobs of an ordered queue whose retries wait long enough to go to disk.
type retriesModel struct {
	*actor
	finished *view
	// previous maps a job to the one before it with the same key.
	previous map[int]int
	// notBefore holds the end of each confirmed nack's delay, and ackedAt the time of each confirmed ack.
	notBefore, ackedAt map[int]time.Time
}

// retriesWorkload checks that a retry is neither lost nor early, and that the later jobs of its key wait for it.
func retriesWorkload(w *world) {
	l, producer := w.emptyLog("retried"), w.actor("retried-producer")
	w.configureQueue(l.topic, true)
	m := &retriesModel{
		actor: w.slowActor("retrying-workers"), finished: l.view("retrying-workers"),
		previous: map[int]int{}, notBefore: map[int]time.Time{}, ackedAt: map[int]time.Time{},
	}
	var lastOfKey, keys [4]int
	w.repeat(func(ctx context.Context) {
		r, i := l.next(), pick(0, 0, 1, 2, 3)
		r.Key, m.previous[number(r.Value)] = fmt.Append(nil, i, "/", keys[i]), lastOfKey[i]
		// A write whose outcome is unknown may overtake later ones, so it is the last of its key.
		if lastOfKey[i] = number(r.Value); !l.write(ctx, producer, r) || chance(8) {
			lastOfKey[i], keys[i] = 0, keys[i]+1
		}
	})
	for range 2 {
		q := w.client(m.name).Queue(l.topic, "q")
		w.poll(func(ctx context.Context) {
			requested := time.Now()
			jobs, err := q.Claim(ctx, pick(1, 10), client.ClaimLease(jobLease), client.ClaimMaxWait(3*time.Second))
			m.failed(err)
			for _, job := range jobs {
				m.check(job, requested)
			}
			for _, job := range jobs {
				m.settle(ctx, job)
			}
		})
	}
	w.finalChecks = append(w.finalChecks, func() { w.expectEmptyQueue(l.topic) })
	w.finally("job-lost", m.finished.complete)
}

func (m *retriesModel) check(job client.Job, requested time.Time) {
	n := number(job.Value)
	if at, ok := m.ackedAt[n]; ok && at.Before(requested) {
		m.w.failf("ack-not-final", "job %d was delivered %v after its ack", n, time.Since(at))
	}
	if before := m.previous[n]; before != 0 && !m.finished.seen[before] {
		m.w.failf("order", "job %d of key %s was delivered before job %d was finished", n, job.Key, before)
	}
	if early := time.Until(m.notBefore[n]); job.Attempt > 1 && early > clockTolerance {
		m.w.failf("early-job", "attempt %d of job %d was delivered %v before its time", job.Attempt, n, early)
	}
}

func (m *retriesModel) settle(ctx context.Context, job client.Job) {
	n := number(job.Value)
	if job.Attempt == 1 && m.w.phase == "storm" && !m.w.steady && chance(5) {
		delay := between(11*time.Second, 20*time.Second)
		if due := time.Now().Add(delay); m.note(job.Nack(ctx, "later", delay)) {
			m.notBefore[n] = due
		}
		return
	}
	m.finished.seen[n] = true
	if m.note(job.Ack(ctx)) {
		m.ackedAt[n] = time.Now()
	}
}
