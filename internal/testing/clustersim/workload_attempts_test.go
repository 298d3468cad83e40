//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	attemptsConcurrency = 2
	// endTimeout is how long an ended claim may take to return, while the cluster has only planned faults.
	endTimeout = 15 * time.Second
)

// attemptsModel knows what the workers of a queue with max-concurrency have done to its jobs. Each transaction appends its job to
// one log: "acked", "rejected", or "postponed" for a nack or snooze.
type attemptsModel struct {
	*actor
	ordered bool
	// running holds the jobs that the workers have claimed and not begun to settle.
	running []*runningJob
	// canceled holds the jobs for which a cancellation was sent, and used counts the attempts that the workers may have used.
	canceled map[int]bool
	used     map[int]int
	// postponed counts the confirmed nacks and snoozes of each job, and ambiguous those with an unknown outcome.
	postponed, ambiguous map[int]int
}

type runningJob struct {
	key string
	// received is when the claim returned, and until the earliest time at which the lease may expire. canceled is when the queue
	// confirmed that it holds the key for this lease.
	received, until, canceled time.Time
}

// attemptsWorkload runs workers that end their claims, have their running jobs canceled, and commit effects with their failures.
func attemptsWorkload(w *world) {
	l, producer := w.emptyLog("attempts"), w.actor("attempts-producer")
	for _, topic := range []string{"acked", "rejected", "postponed", "no-jobs"} {
		w.createTopic(topic, client.TopicLog)
	}
	m := &attemptsModel{
		actor: w.slowActor("attempts-workers"), ordered: chance(2),
		canceled: map[int]bool{}, used: map[int]int{}, postponed: map[int]int{}, ambiguous: map[int]int{},
	}
	settings := map[string]string{"max-attempts": "0", "max-concurrency": fmt.Sprint(attemptsConcurrency), "order": "none"}
	if m.ordered {
		settings["order"] = "key"
	}
	w.eventually("create", func(ctx context.Context) error {
		_, err := w.admin.Queue(l.topic, "q").Alter(ctx, settings)
		return err
	})
	w.repeat(func(ctx context.Context) {
		r := l.next()
		r.Key = fmt.Append(nil, "k", rand.N(4))
		l.write(ctx, producer, r)
	})
	for i := range attemptsConcurrency + 2 {
		c := w.client(m.name)
		w.poll(func(ctx context.Context) {
			for m.work(ctx, c, fmt.Sprint("w", i)) {
			}
		})
	}
	idle := w.client("idle-worker")
	w.poll(func(ctx context.Context) {
		m.claimAndEnd(ctx, "no-jobs", idle, "idle", time.Minute, rand.N(7*time.Second))
	})

	dir, source := backup.NewDir(vfs.NewMem(), "backups"), w.client("attempts-backup").Admin()
	var backups []string
	create := func(ctx context.Context) error {
		done, err := dir.Create(ctx, source, archive.Config{})
		if err != nil || !done.Cut || done.Partial() {
			return fmt.Errorf("backup %s is not a complete cut: %+v, error %v", done.Name, done.Stale, err)
		}
		backups = append(backups, done.Name)
		return nil
	}
	w.writers.Go(func() {
		for sleep(w.writing, between(3*time.Second, 20*time.Second)) {
			_ = create(w.writing) // it may fail during a fault
		}
	})
	w.finalChecks = append(w.finalChecks, func() {
		w.completeBackup(create)
		m.checkPostponed(m.checkOutcomes(w.admin))
		w.withRestored(dir.Repository, pick(backups...), func(working context.Context, c *client.Client) {
			w.background.Go(func() {
				_ = c.Queue(l.topic, "q").Process(working, func(_ context.Context, job client.Job) error {
					job.Tx.Append("acked", record.Record{Value: job.Value})
					return nil
				}, client.ProcessWorkers(attemptsConcurrency))
			})
			m.checkOutcomes(c)
		})
	})
}

// claimAndEnd claims a job, and ends the claim through any node if it is still waiting after a while. It reports whether it tried to.
func (m *attemptsModel) claimAndEnd(ctx context.Context, topic string, c *client.Client, worker string, wait, after time.Duration) ([]client.Job, bool) {
	w, began, ended := m.w, time.Now(), false
	claiming, returned := context.WithCancel(ctx)
	defer returned()
	var endedAt time.Time
	w.background.Go(func() {
		for pause := after; sleep(claiming, pause); pause = 100 * time.Millisecond {
			ended = true
			err := w.admin.Queue(topic, "q").EndClaims(claiming, worker)
			if err == nil && endedAt.IsZero() {
				endedAt = time.Now()
			}
		}
	})
	jobs, err := c.Queue(topic, "q").Claim(ctx, 1, client.ClaimWorker(worker), client.ClaimLease(jobLease), client.ClaimMaxWait(wait))
	if m.failed(err); !endedAt.IsZero() && time.Since(endedAt) > endTimeout && w.protectsLeasesSince(began) {
		w.failf("claim-not-ended", "the claim of %s returned %v after it was ended", worker, time.Since(endedAt))
	}
	return jobs, ended
}

// work claims and settles a job, and reports whether there was one.
func (m *attemptsModel) work(ctx context.Context, c *client.Client, worker string) bool {
	q, requested := c.Queue("attempts", "q"), time.Now()
	jobs, ended := m.claimAndEnd(ctx, "attempts", c, worker, 3*time.Second, pick(rand.N(4*m.w.latency), rand.N(time.Second), time.Hour))
	if len(jobs) == 0 {
		return false
	}
	job, n := jobs[0], number(jobs[0].Value)
	r := &runningJob{key: string(job.Key), received: time.Now(), until: requested.Add(jobLease)}
	m.checkDelivery(job, requested)
	m.running = append(m.running, r)
	if m.w.writing.Err() == nil && !ended && chance(8) {
		m.canceled[n] = true
		if s, err := q.CancelJob(ctx, job.ID); err == nil && s.Attempts == job.Attempt && !s.LeaseEnds.IsZero() {
			r.canceled = time.Now()
		}
		sleep(ctx, rand.N(2*time.Second))
	}
	m.running = slices.DeleteFunc(m.running, func(other *runningJob) bool { return other == r })
	if ended && chance(2) {
		m.note(q.Release(ctx, job.Receipt))
	} else {
		m.commit(ctx, q, job)
	}
	return true
}

// checkDelivery checks that no running job, canceled or not, forbids the delivery, and that no attempt was lost.
func (m *attemptsModel) checkDelivery(job client.Job, requested time.Time) {
	w, n, running := m.w, number(job.Value), 0
	for _, r := range m.running {
		if !r.received.Before(requested) || time.Until(r.until) < clockTolerance {
			continue
		}
		running++
		// At the floor, a move frees the key.
		if m.ordered && r.key == string(job.Key) && !r.canceled.IsZero() && r.canceled.Before(requested) && w.firstLevel() == feature.Latest {
			w.failf("canceled-key", "job %d of key %s was delivered while a canceled job of that key was running", n, job.Key)
		}
	}
	if running >= attemptsConcurrency {
		w.failf("canceled-slot", "job %d was delivered while %d others were running", n, running)
	}
	if len(w.faults) == 0 && w.sequel == "" && w.protectsLeasesSince(w.began) && job.Attempt > m.used[n]+1 {
		w.failf("attempt-lost", "job %d has attempt %d, but its workers have used %d", n, job.Attempt, m.used[n])
	}
	if time.Since(requested) > jobLease/2 { // the lease may expire
		m.used[n]++
	}
}

func (m *attemptsModel) commit(ctx context.Context, q *client.Queue, job client.Job) {
	n, topic := number(job.Value), "acked"
	f := client.Failure{Kind: pick(client.FailureNack, client.FailureNack, client.FailureSnooze, client.FailureReject), Reason: "failed"}
	if m.w.writing.Err() == nil && chance(2) {
		topic, f.Delay = "postponed", pick(time.Millisecond, time.Millisecond, time.Second)
		if !m.w.steady && chance(10) {
			f.Delay = 12 * time.Second // long enough to wait on disk
		}
		if f.Kind == client.FailureReject {
			topic = "rejected"
		}
	}
	var tx client.Tx
	if tx.Append(topic, record.Record{Value: job.Value}); topic == "acked" {
		m.note(q.Commit(ctx, &tx, job.Receipt))
		return
	}
	if f.Kind == client.FailureNack {
		m.used[n]++
	}
	if topic == "postponed" {
		m.ambiguous[n]++
	}
	err := q.CommitFailure(ctx, &tx, f, job.Receipt)
	if topic == "postponed" && (err == nil || noEffect(err)) {
		m.ambiguous[n]--
	}
	if status.CodeOf(err) == status.NotSupported && m.w.firstLevel() < feature.Latest {
		m.note(q.Release(ctx, job.Receipt))
	} else if m.note(err) && topic == "postponed" {
		m.postponed[n]++
	}
}

// checkOutcomes waits until the queue in c's cluster is empty. Each job must then be in one of the logs "acked" and "rejected", once,
// unless it was canceled, and the dead letters must be the rejected jobs. It returns the records of the log "postponed".
func (m *attemptsModel) checkOutcomes(c *client.Client) (postponed map[int][]string) {
	w, q, logs := m.w, c.Queue("attempts", "q"), map[string]map[int][]string{}
	w.eventually("job-stuck", func(ctx context.Context) error {
		d, err := q.Describe(ctx)
		if err == nil && d.Depth > 0 {
			err = fmt.Errorf("the queue of attempts is %+v", d)
		}
		return err
	})
	for _, topic := range []string{"attempts", "acked", "rejected", "postponed"} {
		w.eventually("read", func(ctx context.Context) (err error) { logs[topic], err = idsByNumber(ctx, c, topic); return err })
	}
	w.logf("attempts: %d jobs, %d acked, %d rejected, %d postponed, %d canceled",
		len(logs["attempts"]), len(logs["acked"]), len(logs["rejected"]), len(logs["postponed"]), len(m.canceled))
	for _, n := range slices.Sorted(maps.Keys(logs["attempts"])) {
		if ends := len(logs["acked"][n]) + len(logs["rejected"][n]); ends > 1 || ends == 0 && !m.canceled[n] {
			w.failf("failure-not-exact", "job %d was acknowledged %d times and rejected %d times", n, len(logs["acked"][n]), len(logs["rejected"][n]))
		}
	}
	w.eventually("failure-not-exact", func(ctx context.Context) error {
		d, err := q.Describe(ctx) // the count is exact only some time after a takeover
		if err == nil && d.Dead != uint64(len(logs["rejected"])) {
			err = fmt.Errorf("%d jobs are dead, but %d rejections have committed", d.Dead, len(logs["rejected"]))
		}
		return err
	})
	return logs["postponed"]
}

// checkPostponed compares the effects of nacks and snoozes with the responses.
func (m *attemptsModel) checkPostponed(effects map[int][]string) {
	for _, n := range slices.Concat(slices.Sorted(maps.Keys(effects)), slices.Sorted(maps.Keys(m.postponed))) {
		if got := len(effects[n]); got < m.postponed[n] || got > m.postponed[n]+m.ambiguous[n] {
			m.w.failf("failure-not-exact", "job %d has %d effects of %d confirmed and %d ambiguous failures", n, got, m.postponed[n], m.ambiguous[n])
		}
	}
}
