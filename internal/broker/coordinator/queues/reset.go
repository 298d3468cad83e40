package queues

import (
	"bytes"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// resetter purges a queue or moves its cursor, and deletes the stored records that this makes obsolete.
type resetter struct {
	q         *instance
	shards    *shardSet
	dead      *deadLetters
	describer *describer
	// preparing is held while a reset is prepared.
	preparing requestLock
	// sweeping deletes the keys of the inbox that a reset has made obsolete.
	sweeping backgroundTask
}

// errReset is the error with which a queue shard is unloaded, so that it applies a reset when it is loaded
// again.
var errReset = status.New(status.Unavailable, "the queue was purged or reset while the request was in progress")

// reset purges the queue or moves it to another position; see rq.Control for the steps.
//
// Committing a reset unloads the queue, so the first attempt always returns errReset. The router then retries the
// request. The reloaded queue recognizes the request's ID and waits until all shards have applied the reset.
func (rs *resetter) reset(ctx context.Context, m *quirev1.ResetQueueRequest) (*quirev1.ResetQueueResponse, error) {
	q := rs.q
	if err := rs.preparing.lock(ctx); err != nil {
		return nil, err
	}
	defer rs.preparing.unlock()
	q.mu.Lock()
	effect, repeated := q.state.FindReset(m.Id)
	ending := q.state.NeedsReset(q.state)
	q.mu.Unlock()
	switch {
	case ending:
		return nil, errReset
	case repeated:
		return &quirev1.ResetQueueResponse{Effect: effectMessage(effect)}, rs.shards.publish(ctx)
	}
	to, effect, err := rs.prepare(ctx, m.Start)
	var p backlog.Position
	if err == nil {
		p, err = rs.describer.position(ctx)
	}
	q.mu.Lock()
	if err != nil {
		defer q.mu.Unlock()
		q.state.AbortReset()
		q.own.MarkUnsaved()
		rs.shards.resume()
		q.notify()
		return nil, err
	}
	for i := range p.Shards {
		q.countMissed(p.Shards[i].Unnoticed) // once the cursor has moved, no shard can notice them
	}
	q.state.CommitReset(m.Id, to, effect, uint64(q.b.Now()))
	done := q.own.SaveLast()
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil {
		return nil, err
	}
	return nil, errReset
}

// prepare stops deliveries in all shards of the queue. It then returns the cursor to which the reset moves
// the queue, and how many records it skips or repeats.
func (rs *resetter) prepare(ctx context.Context, start *quirev1.Start) (to cursors.Cursor, e rq.Effect, err error) {
	q := rs.q
	// Finding a time may need the bucket. Deliveries must not stop while that fails.
	if logreader.StartOf(start).Kind == logreader.StartTime {
		if _, err := q.svc.ResolveReset(ctx, q.topic, start); err != nil {
			return to, e, err
		}
	}
	q.mu.Lock()
	q.state.Suspend()
	q.mu.Unlock()
	if err := rs.shards.publish(ctx); err != nil {
		return to, e, err
	}
	// Finish pending dead letters first, because they may be built from keys of the inbox, which the reset
	// deletes.
	if _, err := rs.dead.awaitWritten(ctx); err != nil {
		return to, e, err
	}
	return rs.plan(ctx, start)
}

// plan returns the cursor to which a reset would move the queue, and how many records it would skip or
// repeat. It changes nothing.
func (rs *resetter) plan(ctx context.Context, start *quirev1.Start) (to cursors.Cursor, e rq.Effect, err error) {
	q := rs.q
	activity, p, err := rs.describer.describeParts(ctx)
	if err != nil {
		return to, e, err
	}
	if to, err = q.svc.ResolveReset(ctx, q.topic, start); err != nil {
		return to, e, err
	}
	forward, back, estimated, err := q.svc.backlog.Distance(ctx, q.topic, p.At, to)
	held := uint64(0)
	for i := range p.Shards {
		held += p.Shards[i].Held
	}
	e = rq.EffectOf(held, forward, back, logreader.StartOf(start) == logreader.Start{})
	e.Leased, e.Estimated = activity.InFlight, e.Estimated || estimated
	return to, e, err
}

// ResolveReset returns the cursor to which a queue is reset.
func (svc *Service) ResolveReset(ctx context.Context, topic string, start *quirev1.Start) (cursors.Cursor, error) {
	to, err := svc.b.Resolve(ctx, topic, logreader.StartOf(start))
	if err == nil && slices.ContainsFunc(to.Entries, func(e cursors.Entry) bool { return e.Unassigned() }) {
		err = status.New(status.InvalidArgument, "the cursor covers only some keys of topic %q: use the cursor of a stream or a whole group", topic)
	}
	if status.ReasonOf(err) == status.ReasonBucketUnavailable {
		err = readFailure(err)
	}
	return to, err
}

func effectMessage(e rq.Effect) *quirev1.ResetEffect {
	return &quirev1.ResetEffect{Skipped: e.Skipped, Repeated: e.Repeated, Leased: e.Leased, Estimated: e.Estimated}
}

func (rs *resetter) preview(ctx context.Context, m *quirev1.PreviewResetRequest) (*quirev1.PreviewResetResponse, error) {
	_, effect, err := rs.plan(ctx, m.Start)
	return &quirev1.PreviewResetResponse{Effect: effectMessage(effect)}, err
}

// startSweep starts deleting the keys of the inbox that a reset has made obsolete, once all shards of the queue have applied
// that reset. The caller must hold q.mu.
func (rs *resetter) startSweep() {
	if q := rs.q; q.state.Sweeping && !q.state.Pending {
		rs.sweeping.start(q, "failed to delete the waiting jobs of a purged queue", rs.sweep)
	}
}

func (rs *resetter) sweep(ctx context.Context) error {
	q := rs.q
	if q.b.HasStateStore(delayedTopic) {
		delayed, err := q.openStore(ctx, delayedTopic)
		if err == nil {
			err = rs.sweepRecords(delayed, queuePrefix(q.key), q.keys.schedulePrefix())
		}
		if err != nil {
			return err
		}
	}
	err := q.letters.each(ctx, func(store statestore.Fenced) error {
		return rs.sweepRecords(store, append(queuePrefix(q.key), redrivenKind), q.keys.redrivenPrefix())
	})
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Sweeping = false
	q.own.MarkUnsaved()
	return nil
}

// sweepRecords is like sweepBefore. It first stops the writes from before the reset, and deletes the records' overflow entries.
func (rs *resetter) sweepRecords(store statestore.Fenced, prefix, end []byte) error {
	if err := store.Raise(rs.q.env.Ctx); err != nil {
		return err
	}
	if err := rs.sweepBefore(store, overflowKey(prefix), overflowKey(end)); err != nil {
		return err
	}
	return rs.sweepBefore(store, prefix, end)
}

// sweepBefore deletes from the store all keys that have the given prefix and sort before the given end key.
func (rs *resetter) sweepBefore(store statestore.Fenced, prefix, end []byte) error {
	q := rs.q
	ctx := q.env.Ctx
	for after := []byte(nil); ; {
		keys, next, err := store.ScanKeys(ctx, prefix, after)
		if err != nil {
			return err
		}
		n, _ := slices.BinarySearchFunc(keys, end, bytes.Compare)
		if err := store.Delete(ctx, keys[:n]...); err != nil || next == nil || n < len(keys) {
			return err
		}
		after = next
	}
}
