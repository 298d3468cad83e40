package queues

import (
	"context"
	"errors"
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
