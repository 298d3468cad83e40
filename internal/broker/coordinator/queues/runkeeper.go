package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// runKeeper does the slow work on a queue's runs in the background: merges, sweeps, the salvage of damaged runs and the
// release of keys after a trim. Each has its own goroutine, so that a long merge does not keep the
// space of taken jobs.
type runKeeper struct {
	q         *instance
	merger    *merger
	sweeper   *sweeper
	salvager  *salvager
	unblocker *unblocker

	// The fields below are guarded by q.mu.
	merging, sweeping, salvaging, unblocking backgroundTask
}

// maintain starts the work that is needed. The caller must hold q.mu.
func (k *runKeeper) maintain() {
	if k.merging.canStart() && (k.merger.plan(true) != nil || k.merger.plan(false) != nil) {
		k.merging.start(k.q, "failed to merge the runs of waiting jobs", k.merge)
	}
	if k.sweeping.canStart() && k.sweeper.needed() {
		k.sweeping.start(k.q, "failed to delete the pages of finished jobs", k.sweeper.sweep)
	}
	if k.salvaging.canStart() && k.salvager.needed() {
		k.salvaging.start(k.q, "failed to recover the jobs of a lost page", k.salvager.salvage)
	}
	if k.unblocking.canStart() && k.unblocker.needed() {
		k.unblocking.start(k.q, "failed to release the keys of trimmed jobs", k.unblocker.unblock)
	}
}

func (k *runKeeper) merge(ctx context.Context) error {
	return errors.Join(k.merger.mergeAll(ctx, true), k.merger.mergeAll(ctx, false))
}

// busy reports whether unloading the queue would interrupt work that is making progress. The caller must hold q.mu.
func (k *runKeeper) busy() bool {
	return k.merging.progresses() || k.unblocking.progresses() || k.salvager.pending() && k.salvaging.err == nil
}

// eraseTrimmed deletes every page of this shard that has a trimmed record. It fails if that has to be repeated.
func (k *runKeeper) eraseTrimmed(ctx context.Context) error {
	q := k.q
	trimmed, removed := q.b.TrimFilter(q.topic), q.b.Removals(q.topic)
	if trimmed == nil {
		return nil
	}
	q.mu.Lock()
	k.maintain() // in the background, because a merge can take longer than a request
	pending := k.merging.running || q.state.Schedule.Manifest().HasTrimmed(trimmed)
	// A page with an open record's payload has other records too.
	q.state.Schedule.DropCopies(func(p keyindex.Place) bool { return trimmed(p) || !removed.Has(p) })
	q.mu.Unlock()
	if pending {
		return status.New(status.Unavailable, "queue %q of topic %q is still removing trimmed jobs from its schedule", q.name, q.topic)
	}
	return k.sweeper.sweep(ctx)
}

// EraseTrimmed makes a queue delete the copies of trimmed records in its runs, given its key and stored state. It fails if
// that is not finished yet.
func (svc *Service) EraseTrimmed(ctx context.Context, key, state []byte) error {
	to, known := svc.sessions.TargetOf(key)
	if !known || svc.b.TrimFilter(to.Topic) == nil {
		return nil
	}
	parts, err := svc.storedParts(ctx, key, state)
	if err != nil || !slices.ContainsFunc(parts, func(s *rq.State) bool { return s.Schedule.Stores != 0 }) {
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
