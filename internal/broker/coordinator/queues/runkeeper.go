package queues

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// runKeeper does the slow work on a queue's runs in the background: merges, sweeps, the migration of older records, the
// salvage of damaged runs and the release of keys after a trim. Each has its own goroutine, so that a long merge does not keep the
// space of taken jobs.
type runKeeper struct {
	q         *instance
	merger    *merger
	sweeper   *sweeper
	migrator  *migrator
	salvager  *salvager
	unblocker *unblocker

	// The fields below are guarded by q.mu.
	merging, sweeping, migrating, salvaging, unblocking chore
	// ctx is canceled by stop. It is nil until the first chore starts.
	ctx  context.Context
	stop context.CancelFunc
}

// chore is the state of one kind of background work.
type chore struct {
	running bool
	// pause is how long the chore rests after its last failure, which was at failedAt. It is 0 after a success.
	pause    time.Duration
	failedAt time.Time
}

// maxChorePause limits the pause after a failure. A merge that fails for lack of space must not be repeated every second.
const maxChorePause = 30 * time.Second

func (c *chore) canStart() bool { return !c.running && time.Since(c.failedAt) >= c.pause }

func (c *chore) progresses() bool { return c.running && c.pause == 0 }

// maintain starts the work that is needed. The caller must hold q.mu.
func (k *runKeeper) maintain() {
	if k.merging.canStart() && (k.merger.plan(true) != nil || k.merger.plan(false) != nil) {
		k.start(&k.merging, "failed to merge the runs of waiting jobs", k.merge)
	}
	if k.sweeping.canStart() && k.sweeper.needed() {
		k.start(&k.sweeping, "failed to delete the pages of finished jobs", k.sweeper.sweep)
	}
	if k.migrating.canStart() && k.migrator.needed() {
		k.start(&k.migrating, "failed to move delayed records into runs", k.migrator.migrate)
	}
	if k.salvaging.canStart() && k.salvager.needed() {
		k.start(&k.salvaging, "failed to recover the jobs of a lost page", k.salvager.salvage)
	}
	if k.unblocking.canStart() && k.unblocker.needed() {
		k.start(&k.unblocking, "failed to release the keys of trimmed jobs", k.unblocker.unblock)
	}
}

func (k *runKeeper) merge(ctx context.Context) error {
	return errors.Join(k.merger.mergeAll(ctx, true), k.merger.mergeAll(ctx, false))
}

// start runs work, and logs only the first of consecutive failures.
func (k *runKeeper) start(c *chore, failure string, work func(context.Context) error) {
	q := k.q
	if k.ctx == nil {
		k.ctx, k.stop = context.WithCancel(q.env.Ctx)
	}
	ctx := k.ctx
	c.running = q.env.Go(func() {
		err := work(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		if err != nil && c.pause == 0 && ctx.Err() == nil && q.own.Err() == nil {
			q.env.Log.Warn(failure, "topic", q.topic, "queue", q.name, "err", err)
		}
		if c.running = false; err == nil {
			c.pause = 0
			return
		}
		c.pause, c.failedAt = min(max(2*c.pause, time.Second), maxChorePause), time.Now()
	})
}

// busy reports whether unloading the queue would interrupt work that is making progress. The caller must hold q.mu.
func (k *runKeeper) busy() bool {
	return k.merging.progresses() || k.migrating.progresses() || k.unblocking.progresses() || k.salvager.pending() && k.salvaging.pause == 0
}

// close cancels all work. The caller must hold q.mu.
func (k *runKeeper) close() {
	if k.stop != nil {
		k.stop()
	}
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
