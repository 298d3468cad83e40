//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// taskLog is a log whose jobs are canceled and run by their IDs, while workers commit, snooze, retry and reject them.
type taskLog struct {
	*logModel
	producer *actor
	// ids holds the ID that the append of each acknowledged job has returned.
	ids map[int]string
}

// taskQueue knows what may have happened to the jobs of one queue of a taskLog. A commit appends the job to the log "done-NAME".
type taskQueue struct {
	*taskLog
	name string
	// canceled holds the confirmed cancellations, and attempted all that were sent.
	canceled, attempted map[int]bool
	// A purge or reset may have skipped the jobs up to skippedTo. resets lists the jobs that may have started anew.
	skippedTo int
	resets    []taskReset
}

// taskReset says that a reset may have repeated the jobs up to sent, except for the first few that were acknowledged.
type taskReset struct{ acked, sent int }

// controlsWorkload checks that each job is either canceled or committed, never both and never neither. One queue is also
// purged and reset, and the other is restored from a backup.
func controlsWorkload(w *world) {
	ts := &taskLog{logModel: w.emptyLog("tasks"), producer: w.actor("enqueuer"), ids: map[int]string{}}
	kept, purged := ts.newQueue("kept"), ts.newQueue("purged")
	w.repeat(ts.enqueue)
	w.aftermath.Go(purged.purgeAndReset)

	dir, source := backup.NewDir(vfs.NewMem(), "backups"), w.client("tasks-backup").Admin()
	canceledBefore := map[string]map[int]bool{}
	create := func(ctx context.Context) error {
		canceled := maps.Clone(kept.canceled)
		done, err := dir.Create(ctx, source, archive.Config{})
		if err != nil || !done.Cut || done.Partial() {
			return fmt.Errorf("backup %s is not a complete cut: %+v, error %v", done.Name, done.Stale, err)
		}
		canceledBefore[done.Name] = canceled
		return nil
	}
	w.writers.Go(func() {
		for sleep(w.writing, between(3*time.Second, 20*time.Second)) {
			_ = create(w.writing) // it may fail during a fault
		}
	})
	w.finalChecks = append(w.finalChecks, func() {
		w.completeBackup(create)
		kept.finish(w.admin, kept.canceled)
		purged.finish(w.admin, purged.canceled)
		name := pick(namesOf(canceledBefore)...)
		w.withRestored(dir.Repository, name, func(working context.Context, c *client.Client) {
			w.background.Go(func() { _ = c.Queue("tasks", kept.name).Process(working, kept.commit, client.ProcessWorkers(16)) })
			kept.finish(c, canceledBefore[name])
		})
	})
}

// enqueue appends a job, which shares its key with one other, and may be delayed for longer than the run.
func (ts *taskLog) enqueue(ctx context.Context) {
	r := ts.next()
	if r.Key = fmt.Append(nil, "pair", ts.sent/2); chance(4) {
		r.NotBefore = time.Now().Add(pick(time.Second, 15*time.Second, time.Hour))
	}
	ids, err := ts.producer.ProduceIDs(ctx, ts.topic, r)
	if ts.written(ts.producer, r, err) {
		ts.ids[number(r.Value)] = ids[0]
	}
}

// newQueue creates a queue, and starts its workers and operators.
func (ts *taskLog) newQueue(name string) *taskQueue {
	w, tq := ts.w, &taskQueue{taskLog: ts, name: name, canceled: map[int]bool{}, attempted: map[int]bool{}}
	w.createTopic("done-"+name, client.TopicLog)
	settings := map[string]string{"max-attempts": "0", "order": pick("none", "key")}
	w.eventually("create", func(ctx context.Context) error {
		_, err := w.admin.Queue(ts.topic, name).Alter(ctx, settings)
		return err
	})
	// The workers have no deadline for progress, because all jobs may be delayed or canceled.
	q := w.client("tasks-"+name).Queue(ts.topic, name)
	w.consume("tasks-"+name, true, func(ctx context.Context) error {
		return q.Process(ctx, tq.work, client.ProcessWorkers(4), client.ClaimLease(5*time.Second))
	})
	operator := w.client("operator-"+name).Queue(ts.topic, name)
	w.repeat(func(ctx context.Context) { tq.control(ctx, operator, tq.pickJob()) })
	w.writers.Go(func() {
		for sleep(w.writing, between(time.Second, 10*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 10*time.Second)
			_, _ = operator.RedriveAll(ctx) // the final check redrives the rest
			cancel()
		}
	})
	return tq
}

func (tq *taskQueue) commit(_ context.Context, job client.Job) error {
	job.Tx.Append("done-"+tq.name, record.Record{Key: job.Key, Value: job.Value})
	return nil
}

func (tq *taskQueue) work(ctx context.Context, job client.Job) error {
	w := tq.w
	switch {
	case w.writing.Err() != nil:
	case chance(8):
		return client.ErrReject
	case chance(6):
		return client.Snooze(pick(time.Millisecond, time.Second, time.Hour))
	case chance(10):
		return errors.New("the handler failed")
	case chance(5):
		// Race a cancellation against this very commit.
		w.writers.Go(func() {
			time.Sleep(rand.N(6 * w.latency))
			ctx, cancel := context.WithTimeout(w.ctx, 30*time.Second)
			defer cancel()
			tq.cancel(ctx, w.admin.Queue(tq.topic, tq.name), number(job.Value), job.ID)
		})
	}
	return tq.commit(ctx, job)
}

// pickJob returns an acknowledged job, usually a recent one, or 0.
func (tq *taskQueue) pickJob() int {
	if len(tq.acked) == 0 {
		return 0
	}
	return pick(tq.acked[max(0, len(tq.acked)-pick(1, 5, 100)):]...)
}

func (tq *taskQueue) control(ctx context.Context, q *client.Queue, n int) {
	switch {
	case n == 0:
	case chance(4):
		tq.cancel(ctx, q, n, tq.ids[n])
	case chance(2):
		_, err := q.RunJob(ctx, tq.ids[n])
		tq.checkError(err)
	default:
		canceled := tq.canceled[n]
		job, err := q.JobStatus(ctx, tq.ids[n])
		if tq.checkError(err); err == nil && canceled && job.State != client.JobDone && !tq.mayRepeat(n) {
			tq.w.failf("cancel-not-final", "job %d of %s is %+v after its cancellation", n, tq.name, job)
		}
	}
}

func (tq *taskQueue) cancel(ctx context.Context, q *client.Queue, n int, id string) {
	tq.attempted[n] = true
	_, err := q.CancelJob(ctx, id)
	if tq.checkError(err); err == nil {
		tq.canceled[n] = true
	}
}

// checkError fails the run unless a fault or the job's state explains err.
func (tq *taskQueue) checkError(err error) {
	if status.CodeOf(err) != status.ConditionFailed {
		tq.producer.failed(err)
	}
}

// purgeAndReset purges the queue now and then during the storm, or resets it to a recent position. A request that has failed may
// still take effect, until the cluster has recovered from the storm. Later jobs are checked in full.
func (tq *taskQueue) purgeAndReset() {
	w, c, ambiguous := tq.w, tq.w.client("tasks-purger"), false
	for sleep(w.writing, between(2*time.Second, 10*time.Second)) && !w.steady {
		ctx, cancel := context.WithTimeout(w.ctx, 30*time.Second)
		acked := len(tq.acked)
		if end, err := c.Fetch(ctx, tq.topic, client.FromEnd()); err == nil {
			if chance(2) {
				_, err = c.Queue(tq.topic, tq.name).Purge(ctx)
			} else {
				time.Sleep(time.Second)
				tq.resets = append(tq.resets, taskReset{acked, math.MaxInt})
				if _, err = c.Queue(tq.topic, tq.name).Reset(ctx, client.FromCursor(end.Cursor)); err == nil {
					tq.resets[len(tq.resets)-1].sent = tq.sent
				}
			}
			tq.skippedTo, ambiguous = tq.sent, ambiguous || err != nil
		}
		cancel()
	}
	if ambiguous {
		time.Sleep(recoveryTime)
		tq.skippedTo = tq.sent
		for i := range tq.resets {
			tq.resets[i].sent = min(tq.resets[i].sent, tq.sent)
		}
	}
}

func (tq *taskQueue) mayRepeat(n int) bool {
	return slices.ContainsFunc(tq.resets, func(r taskReset) bool { return n <= r.sent && !slices.Contains(tq.acked[:r.acked], n) })
}

// finish runs and redrives the remaining jobs of the queue in c's cluster, and checks the outcome of each.
func (tq *taskQueue) finish(c *client.Client, canceled map[int]bool) {
	w, q := tq.w, c.Queue(tq.topic, tq.name)
	var jobs, done map[int][]string
	w.eventually("read", func(ctx context.Context) (err error) { jobs, err = idsByNumber(ctx, c, tq.topic); return err })
	left := slices.Sorted(maps.Keys(jobs))
	for _, n := range left {
		if id, acked := tq.ids[n]; acked && id != jobs[n][0] {
			w.failf("wrong-id", "the append of job %d returned the ID %s, but the record has %s", n, id, jobs[n][0])
		}
	}
	w.eventually("job-stuck", func(ctx context.Context) (err error) {
		_, _ = q.RedriveAll(ctx) // a job that stays dead is reported below
		left = slices.DeleteFunc(left, func(n int) bool {
			job, runErr := q.RunJob(ctx, jobs[n][0])
			if status.ReasonOf(runErr) == status.ReasonJobDone {
				return true
			}
			err = fmt.Errorf("job %d of %s is %+v, error %v", n, tq.name, job, runErr)
			return false
		})
		if d, describeErr := q.Describe(ctx); err == nil && (describeErr != nil || d.Depth > 0 || d.Dead > 0) {
			return fmt.Errorf("all jobs are done, but queue %s is %+v, error %v", tq.name, d, describeErr)
		}
		return err
	})
	w.eventually("read", func(ctx context.Context) (err error) { done, err = idsByNumber(ctx, c, "done-"+tq.name); return err })
	w.logf("queue %s: %d jobs, %d committed, %d canceled, %d resets", tq.name, len(jobs), len(done), len(canceled), len(tq.resets))
	for _, n := range slices.Sorted(maps.Keys(jobs)) {
		switch commits := len(done[n]); {
		case commits == 0 && !tq.attempted[n] && n > tq.skippedTo:
			w.failf("job-lost", "job %d of %s was neither committed nor canceled", n, tq.name)
		case commits == 0 || tq.mayRepeat(n):
		case canceled[n]:
			w.failf("canceled-and-committed", "job %d of %s", n, tq.name)
		case commits > 1:
			w.failf("duplicate", "job %d of %s was committed %d times", n, tq.name, commits)
		}
	}
}

// idsByNumber returns the IDs of a log's records by their numbers, without the copies that redrives have appended.
func idsByNumber(ctx context.Context, c *client.Client, topic string) (map[int][]string, error) {
	reader, err := c.Read(ctx, topic, client.FromStart())
	if err != nil {
		return nil, err
	}
	ids := map[int][]string{}
	for r, err := range reader.All() {
		if err != nil {
			return nil, err
		}
		if r.OriginalID() == "" {
			ids[number(r.Value)] = append(ids[number(r.Value)], reader.RecordID())
		}
	}
	return ids, nil
}
