package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// jobControl inspects, cancels and runs one job of this shard. The job is an open record, waits in a run, or is
// unread; the inbox is emptied first. After a reset, a redriven job can be in several of these places, and a cancellation
// covers them all.
//
// A request first does the I/O that finds the job, and then decides and makes its change in one hold of q.mu.
type jobControl struct {
	q        *instance
	inbox    *inbox
	recaller *recaller
	payloads *payloads
	reader   *logReader
}

// sighting is what the stores know about a job.
type sighting struct {
	// parked is the job's entry in a run, or nil.
	parked *schedule.Item
	// inRun is true if the search has found such an entry, even if the job was pulled afterwards.
	inRun bool
	// open is true if the search has ended because the job was an open record.
	open bool
	// check is set if only the runs can tell whether the job is blocked.
	check *rq.KeyQuery
	// errors holds those in the copy of the job's record.
	errors []*quirev1.JobError
}

// serve performs r, and returns the job's state afterwards. That is unspecified if this shard does not have the job.
func (jc *jobControl) serve(ctx context.Context, r *jobRequest) (*quirev1.JobResponse, error) {
	err := jc.inbox.awaitRedriven(ctx)
	if err == nil && r.notBefore > 0 {
		err = jc.inbox.awaitDelayed(ctx)
	}
	var canceled *quirev1.JobResponse
	for err == nil {
		var seen sighting
		var out *quirev1.JobResponse
		switch out, err = jc.attempt(ctx, r, &seen); {
		case err != nil:
		case seen.open && out.State == quirev1.JobResponse_STATE_UNSPECIFIED:
			// The job was open during the search and is gone now, so it may have been parked.
		case seen.inRun && out.Canceled && r.Action == quirev1.JobRequest_ACTION_CANCEL && jc.q.state.Generation > 0:
			canceled = cmp.Or(canceled, out) // a run may have the job a second time
		default:
			return cmp.Or(canceled, out), nil
		}
	}
	return nil, err
}

func (jc *jobControl) attempt(ctx context.Context, r *jobRequest, seen *sighting) (*quirev1.JobResponse, error) {
	identified, err := jc.look(ctx, r, seen)
	if err != nil {
		return nil, err
	}
	out := &quirev1.JobResponse{}
	if seen.open = seen.open && (identified || !jc.isOpen(r.Place)); identified {
		if out, err = jc.perform(ctx, r, seen); err != nil {
			return nil, err
		}
	}
	if err := jc.makeDurable(ctx, r, out); err != nil || seen.check == nil {
		return out, err
	}
	return out, jc.recaller.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) error {
		out.Blocked = seen.check.IsHeld(m, src)
		return nil
	})
}

// look searches the stores for the job. It reports whether the record at the ID's location is known to have that ID.
func (jc *jobControl) look(ctx context.Context, r *jobRequest, seen *sighting) (identified bool, err error) {
	q := jc.q
	var records []*quirev1.QueueRecord
	if status.CodeOf(r.missing) == status.RecordNotFound {
		if err := jc.reader.awaitFetch(ctx); err != nil { // it may have read the record just before its removal
			return false, err
		}
	}
	// Without a lock, one search can miss a job that is recalled and parked again meanwhile.
	for range 2 {
		item, record, found, err := jc.recaller.find(ctx, r.Place)
		if err != nil {
			return false, err
		}
		if found {
			seen.parked, seen.inRun, seen.errors, records = &item, true, record.GetErrors(), append(records, record)
		}
		if seen.open = jc.isOpen(r.Place); found || seen.open {
			break
		}
	}
	if seen.open && r.Action != quirev1.JobRequest_ACTION_CANCEL {
		if seen.errors, err = jc.payloads.copiedErrors(ctx, r.Place); err != nil {
			return false, err
		}
	}
	if r.missing == nil || jc.remembers(r) {
		return true, nil
	}
	if seen.open {
		open, err := jc.readOpen(ctx, r)
		if err != nil {
			return false, err
		}
		records = append(records, open)
	}
	return slices.ContainsFunc(records, func(held *quirev1.QueueRecord) bool { return held != nil && q.recordID(r.Place, held) == r.Id }), nil
}

// readOpen returns enough of an open record that the log does not have to compute its ID, or nil if the queue has lost that too.
func (jc *jobControl) readOpen(ctx context.Context, r *jobRequest) (*quirev1.QueueRecord, error) {
	q := jc.q
	q.mu.Lock()
	buffered := q.prefetch.identity(r.Place)
	if at := q.state.AppendTime(r.Place); at != 0 {
		buffered = &quirev1.QueueRecord{AppendTimeUs: int64(at)}
	}
	q.mu.Unlock()
	if buffered != nil {
		return buffered, nil
	}
	read, err := jc.payloads.outages.read(ctx, []keyindex.Place{r.Place}, 1)
	if err != nil {
		return nil, err
	}
	if read[0] != nil || r.Action != quirev1.JobRequest_ACTION_CANCEL {
		return read[0], nil
	}
	// The cancellation fails as not found, so the job must not be delivered afterwards. The parker may still hold its payload.
	q.mu.Lock()
	defer q.mu.Unlock()
	job, _ := q.state.Job(q.now(), q.b.Now(), r.Place)
	if job.Waits() && !q.state.HasCopy(r.Place) && !q.prefetch.has(r.Place) {
		jc.payloads.dropMissing(r.Place)
		q.own.MarkUnsaved()
		q.notify()
	}
	return nil, nil
}

func (jc *jobControl) remembers(r *jobRequest) bool {
	jc.q.mu.Lock()
	defer jc.q.mu.Unlock()
	return jc.q.state.Overrides.RemembersID(r.Place, r.Id)
}

func (jc *jobControl) isOpen(p keyindex.Place) bool {
	jc.q.mu.Lock()
	defer jc.q.mu.Unlock()
	return jc.q.state.Has(p)
}

// perform makes the requested change in memory.
func (jc *jobControl) perform(ctx context.Context, r *jobRequest, seen *sighting) (out *quirev1.JobResponse, err error) {
	q := jc.q
	decide := func() { out, err = jc.decide(r, seen) }
	q.mu.Lock()
	pulls, err := jc.mustPull(r, seen)
	if err == nil && !pulls {
		decide()
	}
	q.mu.Unlock()
	if pulls {
		seen.parked = nil
		if failed := jc.recaller.pull(ctx, r.Place, decide); failed != nil {
			return nil, failed
		}
	}
	return out, err
}

// mustPull reports whether the change needs the job in memory, in case it waits in a run. A pull ends the job's delay, so
// everything that could reject the change is checked here. The caller must hold q.mu.
func (jc *jobControl) mustPull(r *jobRequest, seen *sighting) (bool, error) {
	q := jc.q
	if r.Action == quirev1.JobRequest_ACTION_UNSPECIFIED {
		return false, nil
	}
	if err := jc.checkChange(r); err != nil || q.state.Has(r.Place) {
		return false, err
	}
	if r.Action == quirev1.JobRequest_ACTION_CANCEL {
		return true, nil
	}
	if p := seen.parked; p != nil && (p.Kind == schedule.Blocked || p.Due <= q.b.Now()) {
		return false, nil
	}
	if seen.parked != nil && q.dispatcher.FreeSlots() == 0 {
		return false, status.NewPermanent(status.LimitReached, "queue %q has reached its limit of open records: run the job once workers have finished some", q.name)
	}
	return true, nil
}

// overrideFor returns the override that the request needs, if the job is unread. The caller must hold q.mu.
func (jc *jobControl) overrideFor(r *jobRequest) rq.Override {
	switch {
	case !jc.isUnread(r) || r.isCopy:
	case r.Action == quirev1.JobRequest_ACTION_CANCEL:
		return rq.OverrideCancel
	case r.Action == quirev1.JobRequest_ACTION_RUN && r.notBefore > jc.q.b.Now():
		return rq.OverrideRun
	}
	return rq.NoOverride
}

func (jc *jobControl) isUnread(r *jobRequest) bool {
	return r.missing == nil && jc.q.state.IsUnread(&r.LogRecord)
}

// checkChange returns an error if the job cannot be canceled or run now. The caller must hold q.mu.
func (jc *jobControl) checkChange(r *jobRequest) error {
	q := jc.q
	if q.state.Resetting() {
		return errReset // the reset may already have chosen a cursor before the job, and would forget the change
	}
	if jc.overrideFor(r) == rq.NoOverride || q.state.Overrides.Fits(r.Place) {
		return nil
	}
	return status.NewPermanent(status.LimitReached, "queue %q already has %d unread jobs that are canceled or set to run: let its workers "+
		"catch up, or drop the whole backlog with `quire queue purge`", q.name, rq.MaxOverrides)
}

// decide applies the request to the state. The caller must hold q.mu.
func (jc *jobControl) decide(r *jobRequest, seen *sighting) (*quirev1.JobResponse, error) {
	q := jc.q
	if err := q.own.Err(); err != nil {
		return nil, err
	}
	if q.state.NeedsReset(q.state) {
		return nil, errReset
	}
	before := q.dispatcher.Mark()
	defer q.wakeIfUnblocked(before)
	q.state.Expire(q.now())
	job, open := q.state.Job(q.now(), q.b.Now(), r.Place)
	if r.Action == quirev1.JobRequest_ACTION_UNSPECIFIED || job.Phase == rq.JobDying || job.Phase == rq.JobCommitting {
		return jc.describe(r, seen)
	}
	if err := jc.checkChange(r); err != nil {
		return nil, err
	}
	if override := jc.overrideFor(r); override != rq.NoOverride {
		if override == rq.OverrideCancel && !open && q.state.Overrides.Of(&r.LogRecord) != override {
			q.svc.records.WithLabelValues("canceled").Inc()
		}
		q.state.Overrides.Set(&r.LogRecord, override)
	}
	if r.Action == quirev1.JobRequest_ACTION_CANCEL {
		seen.parked = nil // either the job has been recalled since, or serve cancels that entry next
		if jc.cancel(r.Place); r.missing != nil {
			q.state.Overrides.RememberID(r.Place, r.Id)
		}
		if q.canStoreCanceledAttempts() {
			q.state.Overrides.RememberAttempts(r.Place, job.Attempts)
		}
	} else {
		jc.run(r.Place)
	}
	out, err := jc.describe(r, seen)
	if err == nil && out.Canceled && open {
		out.Attempts = job.Attempts
	}
	return out, err
}

func (jc *jobControl) cancel(p keyindex.Place) {
	if q := jc.q; q.state.Cancel(q.b.Now(), p) {
		q.prefetch.take(p)
		q.svc.records.WithLabelValues("canceled").Inc()
		jc.reader.useFreedSlots()
	}
}

func (jc *jobControl) run(p keyindex.Place) {
	jc.q.state.RunNow(jc.q.now(), p)
	jc.reader.useFreedSlots()
	jc.recaller.startIfNeeded()
}

// describe returns the job's state. The caller must hold q.mu.
func (jc *jobControl) describe(r *jobRequest, seen *sighting) (*quirev1.JobResponse, error) {
	q, now := jc.q, jc.q.b.Now()
	out := &quirev1.JobResponse{State: quirev1.JobResponse_STATE_WAITING, Paused: q.state.Paused}
	waitsUntil := func(due ident.Timestamp) {
		if due > now {
			out.State, out.DueUs = quirev1.JobResponse_STATE_DELAYED, int64(due)
		}
	}
	job, open := q.state.Job(q.now(), now, r.Place)
	override, unread := q.state.Overrides.Of(&r.LogRecord), jc.isUnread(r)
	switch p := seen.parked; {
	case open:
		describeOpenJob(&job, out)
		seen.check, out.Errors = job.Check, joinErrors(seen.errors, q.state.Errors(r.Place))
	case p != nil:
		out.Errors = seen.errors
		if out.Attempts, out.Redriven, out.Blocked = p.Attempts, p.Redriven, p.Kind == schedule.Blocked; !out.Blocked {
			waitsUntil(p.Due)
		}
	case unread && r.isCopy:
		return nil, copyError(r.Id)
	case unread && override != rq.OverrideCancel:
		if out.Unread = true; override != rq.OverrideRun {
			waitsUntil(r.notBefore)
		}
		if out.State == quirev1.JobResponse_STATE_WAITING {
			out.Blocked, seen.check = q.state.Schedule.BlocksUnread(r.keyHash)
		}
	case unread || q.state.Overrides.WasCanceled(r.Place):
		consumer, until := q.state.CanceledLease(q.now(), now, r.Place)
		return &quirev1.JobResponse{
			State: quirev1.JobResponse_STATE_DONE, Canceled: true, Attempts: q.state.Overrides.Attempts(r.Place),
			Consumer: consumer, LeaseEndsUs: int64(until),
		}, nil
	default:
		return &quirev1.JobResponse{}, nil
	}
	return out, nil
}

func describeOpenJob(job *rq.Job, out *quirev1.JobResponse) {
	out.Attempts, out.Redriven, out.Consumer, out.Reason = job.Attempts, job.Redriven, job.Consumer, job.Reason
	switch job.Phase {
	case rq.JobBlocked:
		out.Blocked = true
	case rq.JobDelayed:
		out.State, out.DueUs = quirev1.JobResponse_STATE_DELAYED, int64(job.Until)
	case rq.JobLeased:
		out.State, out.LeaseEndsUs = quirev1.JobResponse_STATE_LEASED, int64(job.Until)
	case rq.JobCommitting:
		out.State, out.Committing = quirev1.JobResponse_STATE_LEASED, true
	case rq.JobDying:
		out.State = quirev1.JobResponse_STATE_DEAD
	}
}

// makeDurable returns once no later coordinator can contradict the response: a change is stored, and so is the ack or
// cancellation that has finished the job.
func (jc *jobControl) makeDurable(ctx context.Context, r *jobRequest, out *quirev1.JobResponse) error {
	q := jc.q
	gone := out.Canceled || out.State == quirev1.JobResponse_STATE_UNSPECIFIED
	changes := r.Action != quirev1.JobRequest_ACTION_UNSPECIFIED && !out.Committing
	q.mu.Lock()
	if !gone && !changes || gone && !out.Canceled && !q.own.Saving() {
		q.mu.Unlock()
		return q.own.ConfirmOwnership(ctx)
	}
	saved := q.own.Save()
	q.mu.Unlock()
	return q.own.AwaitSave(ctx, saved)
}
