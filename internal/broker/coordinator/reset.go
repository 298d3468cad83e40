package coordinator

import (
	"bytes"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// errReset is the error with which a queue shard is unloaded, so that it applies a reset when it is loaded
// again.
var errReset = status.New(status.Unavailable, "the queue was purged or reset while the request was in progress")

// reset purges the queue or moves it to another position; see rq.Control for the steps.
//
// Committing a reset unloads the queue, so the first attempt always returns errReset. Handle then retries the
// request. The reloaded queue recognizes the request's ID and waits until all shards have applied the reset.
func (q *queue) reset(ctx context.Context, m *quirev1.ResetQueueRequest) (*quirev1.ResetQueueResponse, error) {
	select {
	case q.resetLock <- struct{}{}:
		defer func() { <-q.resetLock }()
	case <-ctx.Done():
		return nil, canceled(ctx)
	}
	q.mu.Lock()
	effect, repeated := q.state.FindReset(m.Id)
	ending := q.state.NeedsReset(q.state)
	q.mu.Unlock()
	switch {
	case ending:
		return nil, errReset
	case repeated:
		return &quirev1.ResetQueueResponse{Effect: effectMessage(effect)}, q.publish(ctx)
	}
	to, effect, err := q.prepareReset(ctx, m.Start)
	q.mu.Lock()
	if err != nil {
		defer q.mu.Unlock()
		q.state.AbortReset()
		q.unsaved = true
		q.resume()
		q.notify()
		return nil, err
	}
	q.state.CommitReset(m.Id, to, effect, uint64(q.c.b.Now()))
	done := q.saveLast()
	q.mu.Unlock()
	if err := q.awaitSave(ctx, done); err != nil {
		return nil, err
	}
	return nil, errReset
}

// prepareReset stops deliveries in all shards of the queue. It then returns the cursor to which the reset moves
// the queue, and how many records it skips or repeats.
func (q *queue) prepareReset(ctx context.Context, start *quirev1.Start) (to cursors.Cursor, e rq.Effect, err error) {
	q.mu.Lock()
	q.state.Suspend()
	q.mu.Unlock()
	if err := q.publish(ctx); err != nil {
		return to, e, err
	}
	// Finish pending dead letters first, because they may be built from stored delayed records that the reset
	// deletes.
	if _, err := q.awaitLetters(ctx); err != nil {
		return to, e, err
	}
	return q.planReset(ctx, start)
}

// planReset returns the cursor to which a reset would move the queue, and how many records it would skip or
// repeat. It changes nothing.
func (q *queue) planReset(ctx context.Context, start *quirev1.Start) (to cursors.Cursor, e rq.Effect, err error) {
	open, unread, err := q.describeParts(ctx)
	if err != nil {
		return to, e, err
	}
	if to, err = q.c.resolveTarget(ctx, q.topic, start); err != nil {
		return to, e, err
	}
	forward, back, estimated, err := q.c.distance(ctx, q.topic, unread.From, to)
	e = rq.EffectOf(open.Depth, forward, back, logreader.StartOf(start) == logreader.Start{})
	e.Leased, e.Estimated = open.InFlight, e.Estimated || estimated
	return to, e, err
}

// resolveTarget returns the cursor to which a queue is reset.
func (c *Coordinator) resolveTarget(ctx context.Context, topic string, start *quirev1.Start) (cursors.Cursor, error) {
	to, err := c.b.Resolve(ctx, topic, logreader.StartOf(start))
	if err == nil && slices.ContainsFunc(to.Entries, func(e cursors.Entry) bool { return e.Unassigned() }) {
		err = status.New(status.InvalidArgument, "the cursor covers only some keys of topic %q: use the cursor of a stream or a whole group", topic)
	}
	return to, err
}

// distance returns how many records a reader would skip, and how many it would read again, if it moved from the
// first cursor to the second. Both can be positive, because each key range moves on its own.
func (c *Coordinator) distance(ctx context.Context, topic string, from, to cursors.Cursor) (forward, back uint64, estimated bool, err error) {
	points := []cursors.Cursor{from, to, from.Later(to)}
	counted := make([]uint64, len(points))
	whole := true
	for i, at := range points {
		lag, err := c.b.Lag(ctx, topic, at)
		if err == nil && lag.Estimated {
			whole = false
			lag, err = c.unread(ctx, topic, at)
		}
		if err != nil {
			return 0, 0, false, err
		}
		counted[i] = lag.Records
	}
	// Count all cursors again against one end of the topic, so that concurrent appends do not skew the
	// differences.
	if whole {
		if _, counted, err = c.b.Behind(ctx, from.Topic, points); err != nil {
			return 0, 0, false, err
		}
	}
	forward, back = counted[0]-min(counted[0], counted[2]), counted[1]-min(counted[1], counted[2])
	if to.Reached(from) {
		back = 0
	}
	if from.Reached(to) {
		forward = 0
	}
	return forward, back, !whole, nil
}

func effectMessage(e rq.Effect) *quirev1.ResetEffect {
	return &quirev1.ResetEffect{Skipped: e.Skipped, Repeated: e.Repeated, Leased: e.Leased, Estimated: e.Estimated}
}

func (q *queue) previewReset(ctx context.Context, m *quirev1.PreviewResetRequest) (*quirev1.PreviewResetResponse, error) {
	_, effect, err := q.planReset(ctx, m.Start)
	return &quirev1.PreviewResetResponse{Effect: effectMessage(effect)}, err
}

func (g *group) previewReset(ctx context.Context, m *quirev1.PreviewResetRequest) (*quirev1.PreviewResetResponse, error) {
	if err := g.confirmOwnership(ctx); err != nil {
		return nil, err
	}
	g.mu.Lock()
	at := g.state.Cursor()
	g.mu.Unlock()
	to, err := g.c.b.Resolve(ctx, g.topic, logreader.StartOf(m.Start))
	if err != nil {
		return nil, err
	}
	e := &quirev1.ResetEffect{}
	e.Skipped, e.Repeated, e.Estimated, err = g.c.distance(ctx, g.topic, at, to)
	return &quirev1.PreviewResetResponse{Effect: e}, err
}

// previewCreation returns the effect of a reset that creates the group or queue s, which skips all records before start.
func (c *Coordinator) previewCreation(ctx context.Context, s *requestTarget, start *quirev1.Start) (*quirev1.PreviewResetResponse, error) {
	from, err := c.b.Resolve(ctx, s.topic, logreader.Start{})
	if err != nil {
		return nil, err
	}
	var to cursors.Cursor
	if s.kind == queueKind {
		to, err = c.resolveTarget(ctx, s.topic, start)
	} else {
		to, err = c.b.Resolve(ctx, s.topic, logreader.StartOf(start))
	}
	if err != nil {
		return nil, err
	}
	e := &quirev1.ResetEffect{Created: true}
	e.Skipped, _, e.Estimated, err = c.distance(ctx, s.topic, from, to)
	return &quirev1.PreviewResetResponse{Effect: e}, err
}

// startSweep starts deleting the stored delayed records that a reset has made obsolete, once all shards of the
// queue have applied that reset. The caller must hold q.mu.
func (q *queue) startSweep() {
	if !q.state.Sweeping || q.state.Pending || q.sweeping {
		return
	}
	q.sweeping = true
	q.c.tasks.Go(func() {
		err := q.sweepRecords(scheduleTopic, queuePrefix(q.key), q.schedulePrefix())
		if err == nil && q.requeues() && q.c.b.HasStateStore(deadTopic) {
			err = q.sweepRecords(deadTopic, append(queuePrefix(q.key), redrivenKind), q.redrivenPrefix())
		}
		if isPermanent(err) && q.c.ctx.Err() == nil {
			q.c.log.Warn("failed to delete the delayed records of a purged queue", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.sweeping = false; err == nil {
			q.state.Sweeping, q.unsaved = false, true
		}
	})
}

// sweepRecords is like sweepBefore, and first deletes the records' overflow entries.
func (q *queue) sweepRecords(store string, prefix, end []byte) error {
	if err := q.sweepBefore(store, overflowKey(prefix), overflowKey(end)); err != nil {
		return err
	}
	return q.sweepBefore(store, prefix, end)
}

// sweepBefore deletes from the named store all keys that have the given prefix and sort before the given end key.
func (q *queue) sweepBefore(store string, prefix, end []byte) error {
	ctx := q.c.ctx
	schedule, err := q.c.b.StateStore(ctx, store)
	if err != nil {
		return err
	}
	for after := []byte(nil); ; {
		keys, next, err := schedule.ScanKeys(ctx, prefix, after)
		if err != nil {
			return err
		}
		n, _ := slices.BinarySearchFunc(keys, end, bytes.Compare)
		if err := q.confirmOwnership(ctx); err != nil { // the queue may have been deleted and created again
			return err
		}
		if err := schedule.Delete(ctx, keys[:n]...); err != nil || next == nil || n < len(keys) {
			return err
		}
		after = next
	}
}
