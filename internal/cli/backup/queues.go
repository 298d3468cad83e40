package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

const (
	// maxListedJobs limits the unfinished jobs and dead letters of all queues of a topic.
	maxListedJobs = 10_000_000
	// maxDetachedBytes limits the records of a queue's unfinished jobs that the restored log lacks.
	maxDetachedBytes = 1 << 30
	// maxListings limits how often the jobs of a queue are listed.
	maxListings = 10
	// jobBatchBytes limits the records of one request, unless it has only one.
	jobBatchBytes = 512 << 10
)

// queueRestore restores one queue. Its cursor in each range goes after the last record that it must not simply read: one that is finished,
// dead or has a history. The unfinished jobs before the cursor are then added one by one. So are the detached jobs, whose records
// only the queue has kept. Those precede the jobs of the log, except for the late ones; see isLate.
type queueRestore struct {
	pausedReader
	x *readerRestore
	// jobs and letters are indexed by the location in the backup. letters has the new location, or zero.
	jobs    map[keyindex.Place]*pendingJob
	letters map[keyindex.Place]keyindex.Place
	// paired lists the unfinished jobs in the order of the restored log.
	paired []*pendingJob
	// stops has the entry at which the queue continues in each range that has records. passes marks those that skip any.
	stops  map[ident.RangeID]cursors.Entry
	passes map[ident.RangeID]bool
	// hasLate moves the cursor past all records, so that none is read after a late job.
	hasLate bool
}

// pendingJob is an unfinished job.
type pendingJob struct {
	// at is zero for a detached job.
	at   queue.LogRecord
	size int
	// details is nil for a job that is due and has never been delivered.
	details *quirev1.RestoredJob
}

// create creates the queue, paused and with its settings.
func (q *queueRestore) create(ctx context.Context) error {
	x := q.x
	to := x.to.Queue(x.result.As, q.name)
	if _, err := to.Alter(ctx, nil); err != nil {
		return err
	}
	if err := q.hold(ctx); err != nil {
		return err
	}
	d, err := x.from.Queue(x.result.Topic, q.name).Describe(ctx)
	if err != nil {
		return err
	}
	q.staysPaused = d.Paused
	for _, name := range queuesettings.Names() { // one by one, because an older cluster rejects some
		if value, ok := d.Settings[name]; ok {
			if _, err := to.Alter(ctx, map[string]string{name: value}); err != nil {
				q.staysPaused = true
				x.warn("queue %q lacks its setting %s=%s, and is left paused: %v", q.name, name, value, err)
			}
		}
	}
	return nil
}

// unerased wraps visit so that it skips the jobs that an unfinished erasure covers.
func (q *queueRestore) unerased(visit jobVisitor) jobVisitor {
	t := q.x.topic
	if len(t.Erasures) == 0 {
		return visit
	}
	erased := t.ErasedRecords(t.LastErasure())
	return func(p keyindex.Place, j *quirev1.RestoredJob) error {
		if erased.Has(p.Range, p.Offset, j.Record.Key) {
			return nil
		}
		return visit(p, j)
	}
}

// eachJob lists the jobs until a repeated listing finds no further one, because a queue moves jobs to its runs after it is loaded.
func (q *queueRestore) eachJob(ctx context.Context, found func() int, visit jobVisitor) error {
	for i := range maxListings {
		before := found()
		if err := q.x.from.eachJob(ctx, q.x.result.Topic, q.name, q.unerased(visit)); err != nil || i > 0 && found() == before {
			return err
		}
	}
	return status.New(status.Unavailable, "its jobs in the backup were still changing after %d listings", maxListings)
}

// list notes up to limit jobs and dead letters, without their records.
func (q *queueRestore) list(ctx context.Context, limit int) error {
	q.jobs, q.letters = map[keyindex.Place]*pendingJob{}, map[keyindex.Place]keyindex.Place{}
	q.stops, q.passes = map[ident.RangeID]cursors.Entry{}, map[ident.RangeID]bool{}
	note := func(p keyindex.Place, j *quirev1.RestoredJob) error {
		switch r := j.Record; {
		case len(q.jobs)+len(q.letters) >= limit:
			q.jobs, q.letters = nil, nil
			return status.New(status.LimitReached, "the topic's queues have more than %d unfinished jobs and dead letters", maxListedJobs)
		case j.DiedUs > 0:
			q.letters[p] = keyindex.Place{}
		case j.DueUs > 0 || r.Attempt > 0 || r.Redriven || len(r.Errors) > 0:
			j.Record = &quirev1.QueueRecord{Attempt: r.Attempt, Redriven: r.Redriven, Errors: r.Errors}
			q.jobs[p] = &pendingJob{details: j}
		default:
			q.jobs[p] = &pendingJob{}
		}
		q.hasLate = q.hasLate || q.isLate(p)
		return nil
	}
	if err := q.eachJob(ctx, func() int { return len(q.jobs) }, note); err != nil {
		return err
	}
	return q.listLetters(ctx, q.unerased(note))
}

// listLetters lists the dead letters until it has as many as the queue counts. A job that died just before the backup is in no listing
// until the queue has written its letter.
func (q *queueRestore) listLetters(ctx context.Context, visit jobVisitor) error {
	d, err := q.x.from.Queue(q.x.result.Topic, q.name).Describe(ctx)
	if err != nil {
		return err
	}
	var missing int64
	for range maxListings {
		missing = int64(d.Dead + d.OverQuota)
		err := q.x.from.eachLetter(ctx, q.x.result.Topic, q.name, func(p keyindex.Place, j *quirev1.RestoredJob) error {
			missing--
			return visit(p, j)
		})
		if err != nil || missing <= 0 {
			return err
		}
	}
	q.x.warn("queue %q may lack %d of its dead letters: restore the whole backup to see them", q.name, missing)
	return nil
}

// see is the queue's visitor for pairLogs.
func (q *queueRestore) see(original *queue.LogRecord, r *logRecord) {
	var job *pendingJob
	dead, delayed := false, r.notBefore.After(time.Now())
	switch {
	case original != nil:
		job = q.jobs[original.Place]
		if _, dead = q.letters[original.Place]; dead {
			q.letters[original.Place] = r.Place
		}
	case delayed:
		job = &pendingJob{details: &quirev1.RestoredJob{Record: &quirev1.QueueRecord{}, DueUs: r.notBefore.UnixMicro(), Scheduled: true}}
	default:
		job = &pendingJob{}
	}
	q.rewinder.see(r, job == nil && !dead)
	if job != nil {
		job.at, job.size, q.paired = r.LogRecord, r.size, append(q.paired, job)
		if job.details != nil && !delayed {
			job.details.Scheduled = false // it was snoozed, and so holds its key
		}
	}
	if _, seen := q.stops[r.Place.Range]; job == nil || job.details != nil || delayed || q.hasLate {
		q.stops[r.Place.Range], q.passes[r.Place.Range] = r.after, true
	} else if !seen {
		q.stops[r.Place.Range] = r.before
	}
}

// cursor returns the position of the restored queue. For each key, that is the last stop that skips records, or else the first stop.
func (q *queueRestore) cursor() cursors.Cursor {
	at, ranges := q.rewinder.at, slices.Sorted(maps.Keys(q.stops))
	with := func(id ident.RangeID) cursors.Cursor {
		return at.With(cursors.Cursor{Entries: []cursors.Entry{q.stops[id]}})
	}
	for _, id := range ranges {
		at = at.Until(with(id))
	}
	for _, id := range ranges { // children follow their parents
		if q.passes[id] {
			at = with(id)
		}
	}
	return at
}

func (q *queueRestore) reset(ctx context.Context, at cursors.Cursor) error {
	_, err := q.x.to.Queue(q.x.result.As, q.name).Reset(ctx, client.FromCursor(at.Encode()))
	return err
}

func (q *queueRestore) position(ctx context.Context) error {
	if done, err := q.positionInOlderCluster(ctx); done || err != nil {
		return err
	}
	at := q.cursor()
	early, late, err := q.detachedJobs(ctx)
	if err == nil {
		err = q.reset(ctx, at)
	}
	if err != nil {
		return err
	}
	jobs := slices.Concat(early, slices.DeleteFunc(q.paired, func(j *pendingJob) bool { return !j.at.IsBefore(&at) }), late)
	// A job that has been delivered is the first of its key.
	slices.SortStableFunc(jobs, func(a, b *pendingJob) int {
		return cmp.Compare(min(b.details.GetRecord().GetAttempt(), 1), min(a.details.GetRecord().GetAttempt(), 1))
	})
	w := jobWriter{admin: q.x.to.Admin(), topic: q.x.result.As, queue: q.name}
	for _, j := range jobs {
		if err := w.add(ctx, cmp.Or(j.details, &quirev1.RestoredJob{Record: &quirev1.QueueRecord{}}), j.at.Place, j.size); err != nil {
			return err
		}
	}
	err = q.x.from.eachLetter(ctx, q.x.result.Topic, q.name, q.unerased(func(p keyindex.Place, j *quirev1.RestoredJob) error {
		if q.jobs[p] != nil { // after a reset, a record can be both a job and a dead letter
			return w.add(ctx, j, keyindex.Place{}, 0)
		}
		return w.add(ctx, j, q.letters[p], 0)
	}))
	if err != nil {
		return err
	}
	return w.flush(ctx)
}

// isDetached reports whether the job at p in the backup lacks its record in the restored log, and has not been ended by compaction.
func (q *queueRestore) isDetached(p keyindex.Place) bool {
	j := q.jobs[p]
	if j == nil || j.at.Place.Range != 0 {
		return false
	}
	r, ok := q.x.topic.Range(p.Range)
	return !ok || !q.x.topic.Settings.Compact || !r.Replaced(p.Offset) || j.details.GetRecord().GetRedriven()
}

// isLate reports whether the scratch broker has appended the record at p, to finish a transaction or a redrive.
func (q *queueRestore) isLate(p keyindex.Place) bool {
	r, ok := q.x.topic.Range(p.Range)
	return ok && p.Offset >= r.End()
}

func (q *queueRestore) countDetached() (n int) {
	for p := range q.jobs {
		if q.isDetached(p) {
			n++
		}
	}
	return n
}

// detachedJobs returns the detached jobs with their records, in the order of the backup's log.
func (q *queueRestore) detachedJobs(ctx context.Context) (early, late []*pendingJob, _ error) {
	want := q.countDetached()
	if want == 0 {
		return nil, nil, nil
	}
	found, size := map[keyindex.Place]*quirev1.RestoredJob{}, 0
	err := q.eachJob(ctx, func() int { return len(found) }, func(p keyindex.Place, j *quirev1.RestoredJob) error {
		if found[p] == nil && q.isDetached(p) {
			found[p], size = j, size+j.SizeVT()
		}
		if size > maxDetachedBytes {
			return status.New(status.LimitReached, "its jobs whose records are not in the topic have more than %d bytes", maxDetachedBytes)
		}
		return nil
	})
	if err == nil && len(found) < want {
		err = status.New(status.Unavailable, "%d of its jobs changed while they were read from the backup", want-len(found))
	}
	for _, p := range slices.SortedFunc(maps.Keys(found), func(a, b keyindex.Place) int {
		return cmp.Or(cmp.Compare(a.Range, b.Range), cmp.Compare(a.Offset, b.Offset))
	}) {
		if j := (&pendingJob{details: found[p]}); q.isLate(p) {
			late = append(late, j)
		} else {
			early = append(early, j)
		}
	}
	return early, late, err
}

// jobWriter sends jobs to a queue in batches.
type jobWriter struct {
	admin        *client.Admin
	topic, queue string
	batch        quirev1.RestoredJobs
	size         int
	detached     uint64
}

// add adds a job whose record is at p, or a detached one if p is zero. size is that of the record, unless j includes it.
func (w *jobWriter) add(ctx context.Context, j *quirev1.RestoredJob, p keyindex.Place, size int) error {
	if j.Range, j.Offset = uint64(p.Range), uint64(p.Offset); p.Range == 0 {
		w.detached++
		j.Offset = w.detached
	}
	if size += j.SizeVT(); w.size+size > jobBatchBytes || len(w.batch.Jobs) == client.MaxClaim {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if p.Range != 0 {
		j.Record.Key, j.Record.Value, j.Record.Headers = nil, nil, nil // the broker reads them from the log
	}
	w.batch.Jobs, w.size = append(w.batch.Jobs, j), w.size+size
	return nil
}

func (w *jobWriter) flush(ctx context.Context) error {
	encoded, err := w.batch.MarshalVT()
	if w.batch.Jobs, w.size = nil, 0; len(encoded) == 0 || err != nil {
		return err
	}
	return w.admin.RestoreJobs(ctx, w.topic, w.queue, encoded)
}
