package queues

import (
	"bytes"
	"cmp"
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// maxImportedJobs limits the jobs of one request.
const maxImportedJobs = 1000

// importer adds the unfinished jobs and the dead letters of a backup to the queue of a restored topic. The jobs go into a run, as if they
// had been parked. One whose record is not in the topic has a location in range 0, which the queue takes for a range that retention has
// removed.
//
// The queue must be paused. No worker can then finish a job between a request and its retry, which skips the jobs that the queue has.
type importer struct {
	q       *instance
	runs    *runStore
	merger  *merger
	counter *letterCounter
	// settling is the redriver's lock. It also keeps a retry from overtaking its request.
	settling requestLock
}

func placeOfRestored(j *quirev1.RestoredJob) keyindex.Place {
	return keyindex.Place{Range: ident.RangeID(j.Range), Offset: ident.Offset(j.Offset)}
}

// decodeImport decodes the jobs of m into list, and validates them.
func decodeImport(m *quirev1.AlterQueueRequest, list *quirev1.RestoredJobs) error {
	if err := list.UnmarshalVT(m.RestoredJobs); err != nil {
		return status.New(status.InvalidArgument, "cannot decode the restored jobs: %w", err)
	}
	if m.ClearMissed || len(m.GetSettings().GetValues()) > 0 {
		return status.New(status.InvalidArgument, "a request that restores jobs cannot make other changes")
	}
	if n := len(list.Jobs); n > maxImportedJobs {
		return status.New(status.InvalidArgument, "a request can restore at most %d jobs, got %d", maxImportedJobs, n)
	}
	seen := map[keyindex.Place]bool{}
	for i, j := range list.Jobs {
		p := placeOfRestored(j)
		if j.Record == nil || p == (keyindex.Place{}) || seen[p] || j.DiedUs < 0 {
			return status.New(status.InvalidArgument, "restored job %d needs a record, a location of its own, and no negative time of death", i)
		}
		seen[p] = true
	}
	return nil
}

func (im *importer) serve(ctx context.Context, m *quirev1.AlterQueueRequest) error {
	q, list := im.q, &quirev1.RestoredJobs{}
	if err := cmp.Or(q.requireImport(), decodeImport(m, list)); err != nil {
		return err
	}
	if err := im.settling.lock(ctx); err != nil {
		return err
	}
	defer im.settling.unlock()
	q.mu.Lock()
	err := im.checkState()
	q.mu.Unlock()
	if err != nil {
		return err
	}
	if err := im.readRecords(ctx, list.Jobs); err != nil {
		return err
	}
	var jobs, letters []*quirev1.RestoredJob
	for _, j := range list.Jobs {
		switch {
		case q.svc.erasedKeysOf(q.key).has(placeOfRestored(j), j.Record.Key):
		case j.DiedUs > 0:
			letters = append(letters, j)
		default:
			jobs = append(jobs, j)
		}
	}
	if err := q.env.Quotas.ReserveStorage(ctx, q.topic, list.SizeVT(), false); err != nil {
		return err
	}
	if err := cmp.Or(im.writeRun(ctx, jobs), im.writeLetters(ctx, letters)); err != nil {
		return err
	}
	return q.saveAfter(ctx, func() error { return nil })
}

// checkState returns an error unless the queue accepts restored jobs. The caller must hold q.mu.
func (im *importer) checkState() error {
	q := im.q
	if !q.state.Paused || q.state.IsSharded() {
		return status.New(status.ConditionFailed, "jobs can be restored only to a paused queue without shards, which %q is not", q.name)
	}
	return q.own.Err()
}

// readRecords completes the records of the jobs that the topic has.
func (im *importer) readRecords(ctx context.Context, jobs []*quirev1.RestoredJob) error {
	q := im.q
	var inLog []*quirev1.RestoredJob
	var places []keyindex.Place
	for _, j := range jobs {
		if j.Record.Id, j.Record.Receipt = "", ""; j.Range != 0 {
			inLog, places = append(inLog, j), append(places, placeOfRestored(j))
		}
	}
	passed, size := 0, 0
	err := q.b.RecordsAt(ctx, q.topic, places, func(i int, h *batch.Header, v *batch.View) {
		if size > maxClaimBytes {
			return
		}
		at, sent := q.logRecord(places[i], h, v), inLog[i].Record
		inLog[i].Record = &quirev1.QueueRecord{Attempt: sent.Attempt, Errors: sent.Errors, Redriven: sent.Redriven}
		fillRecord(inLog[i].Record, v, bytes.Clone)
		size += inLog[i].Record.SizeVT()
		q.mu.Lock()
		defer q.mu.Unlock()
		if !q.state.IsUnread(&at) {
			passed++
		}
	})
	if err == nil && passed < len(places) {
		return status.New(status.InvalidArgument, "the records of restored jobs must be in topic %q, precede the position of queue %q, and have "+
			"at most %d bytes in a request", q.topic, q.name, maxClaimBytes)
	}
	return err
}

// newEntries returns the entries of the jobs that the queue does not have yet.
func (im *importer) newEntries(ctx context.Context, jobs []*quirev1.RestoredJob) (entries []schedule.Entry, _ error) {
	q, now := im.q, im.q.b.Now()
	err := im.runs.withManifest(ctx, func(_ schedule.Manifest, src schedule.Source) error {
		for _, j := range jobs {
			e := schedule.Entry{Place: placeOfRestored(j), Attempts: j.Record.Attempt, HoldsKey: !j.Scheduled, Redriven: j.Record.Redriven}
			q.mu.Lock()
			m, open := q.state.Schedule.Manifest(), q.state.Has(e.Place) // together, because the job may be parked meanwhile
			q.mu.Unlock()
			_, parked, err := m.Find(src, e.Place)
			if err = cmp.Or(err, fillEntry(&e, j.Record)); err != nil {
				return err
			}
			if e.Due = max(ident.Timestamp(j.DueUs), now); !open && !parked {
				entries = append(entries, e)
			}
		}
		return nil
	})
	return entries, err
}

func (im *importer) writeRun(ctx context.Context, jobs []*quirev1.RestoredJob) error {
	q := im.q
	entries, err := im.newEntries(ctx, jobs)
	if len(entries) == 0 || err != nil {
		return err
	}
	q.mu.Lock()
	q.state.Schedule.PlanImport(entries)
	q.mu.Unlock()
	var run schedule.Run
	err = im.runs.write(ctx, func(sink schedule.Sink, id schedule.RunID) (err error) {
		run, err = schedule.Write(sink, id, entries)
		return err
	}, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := im.checkState(); err != nil {
			return err
		}
		q.state.Schedule.CommitImport(run)
		q.own.MarkUnsaved()
		return nil
	})
	if err == nil {
		im.merger.mergeSmallRuns()
	}
	return err
}

func (im *importer) writeLetters(ctx context.Context, letters []*quirev1.RestoredJob) error {
	if len(letters) == 0 {
		return nil
	}
	q := im.q
	var values, changes []kv.Change
	for _, j := range letters {
		letter := &quirev1.DeadLetter{Record: j.Record, DiedUs: j.DiedUs, Reason: rq.SanitizeReason(j.Reason)}
		if err := q.svc.encodeStored(q.keys.letter(placeOfRestored(j)), letter, j.Record, &values, &changes); err != nil {
			return err
		}
	}
	defer im.counter.invalidate() // a retry counts its letters again
	if err := q.letters.write(ctx, func(to statestore.Fenced) error { return writeStored(ctx, to, values, changes) }); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Dead += uint64(len(letters))
	return nil
}
