//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// jobFate is where a job of countsWorkload ends up, however often it is delivered.
type jobFate int

const (
	fateDone jobFate = iota
	fateDead
	fateRetrying
	fateDelayed
	fateBlocked // behind a retrying job of its key
	fateReady   // written after the queue was paused
)

// longWait outlasts every run.
const longWait = 10 * time.Hour

// countsModel knows the fate of each job of a queue.
type countsModel struct {
	*logModel
	ordered bool
	fates   map[int]jobFate
	// heldKey is the key of a stored job that will wait for a retry, or nil.
	heldKey []byte
}

// countsWorkload checks the numbers of a quiet queue, in its description and in the listing, against the fates of its jobs.
func countsWorkload(w *world) {
	m := &countsModel{logModel: w.emptyLog("census"), ordered: chance(2), fates: map[int]jobFate{}}
	w.configureQueue(m.topic, m.ordered)
	producer, worker := w.actor("census-producer"), w.slowActor("census-worker")
	w.repeat(func(ctx context.Context) {
		m.enqueue(ctx, producer, pick(fateDone, fateDone, fateDead, fateRetrying, fateDelayed, fateBlocked))
	})
	w.poll(func(ctx context.Context) {
		jobs, err := worker.Queue(m.topic, "q").Claim(ctx, 20, client.ClaimLease(jobLease))
		worker.note(err)
		for _, job := range jobs {
			worker.note(m.settle(ctx, job))
		}
	})
	w.finalChecks = append(w.finalChecks, func() {
		m.expectCounts()
		w.eventually("pause", w.admin.Queue(m.topic, "q").Pause)
		for range 3 {
			m.enqueue(w.ctx, producer, fateReady)
		}
		m.expectCounts()
	})
}

func (m *countsModel) enqueue(ctx context.Context, producer *actor, fate jobFate) {
	r := m.next()
	switch {
	case fate == fateDelayed:
		r.NotBefore = time.Now().Add(longWait)
	case fate == fateBlocked && m.ordered && m.heldKey != nil:
		r.Key = m.heldKey
	case fate == fateBlocked:
		fate = fateDone
	}
	m.fates[number(r.Value)] = fate
	if m.write(ctx, producer, r) && fate == fateRetrying {
		m.heldKey = r.Key
	}
}

func (m *countsModel) settle(ctx context.Context, job client.Job) error {
	switch n := number(job.Value); m.fates[n] {
	case fateDead:
		return job.Reject(ctx, "poison")
	case fateRetrying:
		return job.Nack(ctx, "later", longWait)
	case fateDelayed, fateBlocked, fateReady:
		m.w.failf("census-job-delivered", "job %d was delivered, although it must wait", n)
	}
	return job.Ack(ctx)
}

func (m *countsModel) expectCounts() {
	jobs := map[jobFate]uint64{}
	for n := range m.replay(m.topic, true).seen {
		jobs[m.fates[n]]++
	}
	want := client.QueueCounts{Ready: jobs[fateReady], Delayed: jobs[fateDelayed], Retrying: jobs[fateRetrying], Blocked: jobs[fateBlocked]}
	depth := want.Ready + want.Delayed + want.Retrying + want.Blocked
	compare := func(where string, c *client.QueueCounts, gotDepth, dead uint64) error {
		if c == nil || *c != want || gotDepth != depth || dead != jobs[fateDead] {
			return fmt.Errorf("%s has %+v, depth %d and %d dead letters, want %+v, %d and %d", where, c, gotDepth, dead, want, depth, jobs[fateDead])
		}
		return nil
	}
	m.w.eventually("counts", func(ctx context.Context) error {
		readers, err := client.Collect(m.w.admin.Admin().Readers(ctx, m.topic))
		if err != nil || len(readers) != 1 {
			return fmt.Errorf("listed %d readers, with the error %v", len(readers), err)
		}
		if err := compare("the listing", readers[0].Counts, readers[0].Lag.Records, readers[0].Dead); err != nil {
			return err
		}
		d, err := m.w.admin.Queue(m.topic, "q").Describe(ctx)
		if err != nil {
			return err
		}
		return compare("the description", d.Counts, d.Depth, d.Dead)
	})
	m.expectHistory(client.BacklogPoint{Lag: depth, Ready: want.Ready, Retrying: want.Retrying})
}

// expectHistory checks that the queue's history is in order, never has more jobs than were written, and ends with the wanted numbers.
func (m *countsModel) expectHistory(want client.BacklogPoint) {
	m.w.eventually("history", func(ctx context.Context) error {
		h, err := m.w.admin.Queue(m.topic, "q").History(ctx)
		if status.CodeOf(err) == status.NotSupported {
			return nil
		} else if err != nil {
			return err
		}
		var last client.BacklogPoint
		for _, p := range h.Points {
			if !p.Time.After(last.Time) || p.Time.After(h.To) || !p.Estimated && p.Lag > uint64(len(m.fates)) {
				return fmt.Errorf("the history of %d jobs has %+v after %+v", len(m.fates), p, last)
			}
			last = p
		}
		if last.Time, last.AfterGap = (time.Time{}), false; last != want {
			return fmt.Errorf("the history ends with %+v, want %+v", last, want)
		}
		return nil
	})
}
