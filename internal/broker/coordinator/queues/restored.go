package queues

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// The first coordinator of a group or queue in a restored cluster finds a state that was written a whole jump of epochs
// ago. It ends the sessions and receipts that the state holds, because the original cluster has continued them.
//
// It also reconciles a queue with the schedule and the dead letters. Released versions copied those later than the
// queue's state, so their backups can have one job in two places. All of this precedes the takeover's first write, which
// removes the evidence of the restore, so a coordinator that fails in between leaves the work to the next.

// maxConcurrentDeletions limits the deletions that a reconciliation has in flight.
const maxConcurrentDeletions = 64

// reconciliation leaves each job of a restored queue in one place. A job that the queue has yet to read from the log
// loses its copies. Otherwise a dead letter takes precedence, since it is the latest that is known of the job.
type reconciliation struct {
	q *instance
	// died holds the jobs whose dead letters are newer than the queue's state.
	died map[keyindex.Place]bool
	// lostFrom holds the offsets from which a partial backup lacks records that the queue has read.
	lostFrom   map[ident.RangeID]ident.Offset
	deletions  errgroup.Group
	duplicates int
}

// reconcile runs while no other goroutine uses the queue's state.
func reconcile(ctx context.Context, q *instance) error {
	r := &reconciliation{q: q, died: map[keyindex.Place]bool{}, lostFrom: map[ident.RangeID]ident.Offset{}}
	if err := r.forgetLostRecords(ctx); err != nil {
		return err
	}
	r.includeSideStores()
	r.deletions.SetLimit(maxConcurrentDeletions)
	var err error
	for _, name := range q.letters.names() {
		if err == nil {
			err = r.scan(ctx, name, letterPrefix(q.key), r.letterIsRedundant)
		}
	}
	if err == nil {
		err = r.scan(ctx, delayedTopic, q.keys.schedulePrefix(), r.scheduledIsRedundant)
	}
	if deleted := r.deletions.Wait(); err != nil || deleted != nil {
		return status.New(status.Unavailable, "check the restored queue for duplicate jobs: %w", errors.Join(err, deleted))
	}
	if r.duplicates > 0 {
		q.env.Log.Info("removed duplicate jobs from a restored queue", "topic", q.topic, "queue", q.name, "jobs", r.duplicates)
	}
	return nil
}

// includeSideStores makes the queue look for its dead letters in all side stores. If the backup is not one cut, they may have moved
// after the state was copied.
func (r *reconciliation) includeSideStores() {
	for number := range statestore.MaxStores {
		if r.q.state.Number == 0 && r.q.b.KnowsStateStore(statestore.SideStore(number)) {
			r.q.state.AddLetterStore(rq.SideLetterStore(number))
		}
	}
}

// forgetLostRecords drops the open records that a partial backup lacks, because new records will get their offsets. The
// queue counts them as missed when its next read reports the gap.
func (r *reconciliation) forgetLostRecords(ctx context.Context) error {
	stored := r.q.state.Cursor()
	valid, err := r.q.b.Resolve(ctx, r.q.topic, logreader.Start{Kind: logreader.StartCursor, Cursor: stored.Encode()})
	if status.CodeOf(err) == status.CursorInvalid {
		return nil // claims report it, and a reset must remain possible
	}
	if err != nil {
		return err
	}
	for _, e := range valid.Entries {
		i := slices.IndexFunc(stored.Entries, func(s cursors.Entry) bool { return s.KeyRange.Contains(e.KeyRange.First) })
		if was := stored.Entries[i].Place; e.Place.Range < was.Range || e.Place.Range == was.Range && e.Place.Offset < was.Offset {
			r.lostFrom[e.Place.Range] = e.Place.Offset
		}
	}
	r.q.state.Schedule.DropCopies(r.isLost)
	for _, p := range r.q.state.LogLocations() {
		if r.isLost(p) {
			r.q.state.Forget(p)
		}
	}
	return r.dropLostWaitingJobs(ctx)
}

// dropLostWaitingJobs rewrites the runs that have jobs of lost records. A damaged run is left to the salvager, so that the
// queue still loads.
func (r *reconciliation) dropLostWaitingJobs(ctx context.Context) error {
	var from []keyindex.Place
	for _, id := range slices.Sorted(maps.Keys(r.lostFrom)) {
		from = append(from, keyindex.Place{Range: id, Offset: r.lostFrom[id]})
	}
	src := r.q.svc.uncachedPages(ctx, r.q.key)
	merges, err := r.q.state.Schedule.Manifest().PlanCutoff(src, from)
	if err != nil && !isLostPage(err) {
		return pageFailure(err)
	}
	for _, g := range merges {
		if err := r.rewriteRun(ctx, src, g); err != nil && !isLostPage(err) {
			return pageFailure(err)
		}
	}
	return nil
}

// rewriteRun performs a merge without saving the state. It writes to the store of the source, which the state already names.
func (r *reconciliation) rewriteRun(ctx context.Context, src schedule.Source, g *schedule.Merge) error {
	number := g.Sources()[0].Store()
	store, err := r.q.svc.openStoreAsGuest(ctx, statestore.SideStore(number), r.q.key) // the takeover comes later
	if err != nil {
		return err
	}
	sink := &pageSink{store: store, ctx: ctx, prefix: pagePrefix(r.q.key)}
	if err := g.Write(src, sink, r.q.newRunID(number)); err != nil {
		return err
	}
	if err := sink.flush(); err != nil {
		return err
	}
	edit, _, err := g.Finish(src, r.q.state.Schedule.Manifest())
	if err == nil {
		r.q.state.Schedule.Apply(edit)
	}
	return err
}

func (r *reconciliation) isLost(p keyindex.Place) bool {
	from, ok := r.lostFrom[p.Range]
	return ok && p.Offset >= from
}

// scan deletes the restored entries with a prefix in the named store for which isRedundant returns true.
func (r *reconciliation) scan(ctx context.Context, name string, prefix []byte, isRedundant func(context.Context, *kv.KeyValue) (bool, error)) error {
	if !r.q.b.HasStateStore(name) {
		return nil
	}
	store, err := r.q.b.StateStore(ctx, name)
	if err != nil {
		return err
	}
	return store.Each(ctx, prefix, func(v *kv.KeyValue) error {
		if !r.q.own.PredatesRestore(v.Version) {
			return nil
		}
		redundant, err := isRedundant(ctx, v)
		if entry := *v; redundant {
			r.duplicates++
			r.deletions.Go(func() error { return r.deleteRestored(ctx, store, &entry) })
		}
		return err
	})
}

// deleteRestored deletes a dead letter or scheduled record, unless another coordinator has written it again since the
// restore.
func (r *reconciliation) deleteRestored(ctx context.Context, store *statestore.Store, v *kv.KeyValue) error {
	var err error
	if hasOverflow(v.Value) {
		var value kv.KeyValue
		if value, err = store.Get(ctx, overflowKey(v.Key)); err == nil && r.q.own.PredatesRestore(value.Version) {
			err = store.DeleteVersion(overflowKey(v.Key), value.Version)
		}
	}
	if err != nil {
		return err
	}
	return store.DeleteVersion(v.Key, v.Version)
}

func (r *reconciliation) letterIsRedundant(ctx context.Context, v *kv.KeyValue) (bool, error) {
	p, letter := placeOf(v.Key), &quirev1.DeadLetter{}
	// An older letter of an unread job is the result of a reset, and must stay.
	if decodeStored(v.Value, letter) != nil || ident.Timestamp(letter.DiedUs) <= r.q.state.StoredAt || r.q.state.IsDying(p) {
		return false, nil
	}
	if r.q.state.Has(p) {
		r.q.state.Forget(p)
		r.q.state.Dead++
		r.duplicates++
	} else if unread, err := r.isUnread(ctx, p); unread || err != nil {
		return unread, err
	}
	r.died[p] = true
	return false, nil
}

func (r *reconciliation) scheduledIsRedundant(ctx context.Context, v *kv.KeyValue) (bool, error) {
	p, record := placeOf(v.Key), &quirev1.QueueRecord{}
	switch {
	case len(v.Key) != len(r.q.keys.schedulePrefix())+dueSize+placeSize:
		return false, nil // it belongs to a later generation of the queue
	case r.isLost(p):
		r.q.state.Forget(p)
		return true, nil
	case r.died[p]:
		return decodeStored(v.Value, record) == nil && r.q.state.OwnsScheduled(record.Attempt, p, hashOf(record.Key, p)), nil
	case r.q.state.Has(p):
		// The queue may hold the record as an ordinary one, whose ack would leave the copy in the schedule.
		return (r.q.state.Due(p) == 0 || rq.IsRedriven(r.q.state.Due(p))) && r.q.state.ParksUntil(p) == 0, nil
	}
	return r.isUnread(ctx, p)
}

// isUnread reports whether the log has the record at p, and this queue or shard has yet to read it.
func (r *reconciliation) isUnread(ctx context.Context, p keyindex.Place) (unread bool, err error) {
	precedes := func(e *cursors.Entry) bool {
		return !e.Unassigned() && (e.Place.Range < p.Range || e.Place.Range == p.Range && e.Place.Offset <= p.Offset)
	}
	at, anyPrecedes := r.q.state.Cursor(), false
	for i := range at.Entries {
		anyPrecedes = anyPrecedes || precedes(&at.Entries[i])
	}
	keyRange, known := r.q.keyRangeOf(p.Range)
	if !anyPrecedes || !known {
		return false, nil
	}
	err = r.q.b.RecordsAt(ctx, r.q.topic, []keyindex.Place{p}, func(_ int, _ *batch.Header, v *batch.View) {
		position := cursors.Position(keyRange, v.Key, p.Offset)
		for i := range at.Entries {
			unread = unread || at.Entries[i].KeyRange.Contains(position) && precedes(&at.Entries[i])
		}
	})
	if coord.IsPermanent(err) {
		return false, nil // the copy may be all that is left of the job
	}
	return unread, err
}
