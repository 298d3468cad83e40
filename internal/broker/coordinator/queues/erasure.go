package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// Erase makes a queue delete the copies of trimmed records in its runs, and the errors of removed and finished jobs, given
// its key and stored state. It fails if that is not finished yet.
func (svc *Service) Erase(ctx context.Context, key, state []byte) error {
	to, known := svc.sessions.TargetOf(key)
	if !known {
		return nil
	}
	trimmed := svc.b.TrimFilter(to.Topic) != nil
	parts, err := svc.storedParts(ctx, key, state)
	if status.CodeOf(err) == status.DataCorrupt && !trimmed {
		return nil // one damaged queue must not stop the erasure of other topics
	}
	if err != nil || !slices.ContainsFunc(parts, func(s *rq.State) bool { return trimmed && s.Schedule.Stores != 0 || s.HasUnerasedErrors() }) {
		return err
	}
	// The first shard comes last, because it deletes the runs that the others have inherited.
	for _, s := range slices.Backward(parts) {
		shard, err := svc.locateShard(ctx, to, s.Part)
		if err != nil {
			return err
		}
		if _, err := svc.sessions.Send(ctx, &shard, coord.TypeQueuePart, partRequest(&to, peerpb.QueuePartRequest_KIND_ERASE_TRIMMED)); err != nil {
			return err
		}
	}
	return nil
}

// erase does the work of Service.Erase for one shard.
func (h *queue) erase(ctx context.Context) error {
	return cmp.Or(h.waiting.keeper.eraseTrimmed(ctx), h.q.eraseErrors(ctx))
}

// eraseTrimmed deletes every page of this shard that has a trimmed record. It fails if that has to be repeated.
func (k *runKeeper) eraseTrimmed(ctx context.Context) error {
	q := k.q
	trimmed, removed := q.b.TrimFilter(q.topic), q.b.Removals(q.topic)
	if trimmed == nil {
		return nil
	}
	var pending bool
	err := k.sweeper.runs.withManifest(ctx, func(_ schedule.Manifest, src schedule.Source) error { // no job is recalled meanwhile
		k.adoptErrors(src, func(p keyindex.Place) bool { return !trimmed(p) && !removed.Has(p) })
		q.mu.Lock()
		defer q.mu.Unlock()
		k.maintain() // in the background, because a merge can take longer than a request
		pending = k.merging.running || q.state.Schedule.Manifest().HasTrimmed(trimmed)
		// A page with an open record's payload has other records too.
		q.state.Schedule.DropCopies(func(p keyindex.Place) bool { return trimmed(p) || !removed.Has(p) })
		return nil
	})
	if err == nil && pending {
		err = status.New(status.Unavailable, "queue %q of topic %q is still removing trimmed jobs from its schedule", q.name, q.topic)
	}
	if err != nil {
		return err
	}
	return k.sweeper.sweep(ctx)
}

// adoptErrors moves the errors of the matching open records from their pages into the state. It skips unreadable pages.
func (k *runKeeper) adoptErrors(src schedule.Source, matches func(keyindex.Place) bool) {
	q := k.q
	q.mu.Lock()
	places, pages := q.state.Schedule.Copies()
	q.mu.Unlock()
	for i, p := range places {
		if !matches(p) {
			continue
		}
		if r, err := k.sweeper.runs.readTaken(src, pages[i], p); err == nil {
			q.mu.Lock()
			q.state.AdoptErrors(p, decodeErrors(r.Errors))
			q.mu.Unlock()
		}
	}
}

// eraseErrors drops the errors of the records that have left the log. Those of finished jobs can still be in the snapshot from
// which the stored state is a delta, so it deletes that too.
func (q *instance) eraseErrors(ctx context.Context) error {
	trimmed, removed := q.b.TrimFilter(q.topic), q.b.Removals(q.topic)
	q.mu.Lock()
	q.state.ForgetErrors(func(p keyindex.Place) bool {
		return trimmed != nil && trimmed(p) || removed.Has(p) && !removed.ByCompaction() // compaction rescues open records
	})
	needed := q.state.HasUnerasedErrors()
	q.mu.Unlock()
	if !needed {
		return nil
	}
	if err := q.own.SaveWithoutBase(ctx); err != nil {
		return err
	}
	// The mark must outlive the snapshot. The second write covers a job that has failed and finished since the first.
	q.mu.Lock()
	q.state.MarkErrorsErased()
	q.mu.Unlock()
	return q.own.SaveWithoutBase(ctx)
}
