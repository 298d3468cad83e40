package topics

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// Produce appends one batch without waiting for the result. done is called exactly once, possibly before
// Produce returns and possibly from another goroutine, and must not block. Consecutive calls for one topic are
// appended in order as long as its ranges keep their leaders.
//
// These errors mean that nothing was appended: topic_not_found, batch_corrupt, batch_too_large,
// record_too_large, invalid_argument (such as a record without a key in a cache), disk_full, overloaded and
// unavailable. After store_failed, no_quorum or unknown_outcome, the batch may or may not have been appended.
//
// A batch from an idempotent producer can also fail the deduplication checks of package producers, or fail with
// range_moved. Such errors may carry details for the retry, such as the new range boundaries.
func (b *Manager) Produce(req ProduceRequest, done func(leader.Result, error)) {
	t, err := b.Lookup(req.Topic)
	if err != nil {
		b.metrics.ProduceErrors.Inc()
		done(leader.Result{}, err)
		return
	}
	accept := t.Accept
	if req.Redriven {
		accept = t.acceptTrusted
	}
	a, err := accept(req.Batch, done)
	if err == nil {
		err = cmp.Or(a.SetCondition(t.Info(), req.If), a.SetPredecessor(t.Info(), req.After), t.choosePartitions(&a, &req))
	}
	a.WantIDs = req.WantIDs
	if err != nil {
		b.RejectAppend(&a, err)
		return
	}
	routes, partitioner := &t.state.Load().routes, partitionerOf(t.Info())
	if cuts, size := routes.Hint(req.KeyRanges, a.Span), routes.BatchBytes(len(req.Batch)); cuts != nil || size > 0 || partitioner != "" {
		a.Done = func(res leader.Result, err error) {
			res.Cuts, res.BatchBytes, res.Partitioner = cuts, size, partitioner
			done(res, err)
		}
	}
	if a.UploadKey, a.Priority = req.UploadKey, req.Priority; len(routes.Ranges()) == 1 {
		a.Accepted = req.Accepted
	}
	if req.Fence {
		t.AppendFenced(a)
		return
	}
	t.Append(a)
}

// BatchWrites calls f, which submits writes, and flushes those writes together. On a single-node broker it also
// runs the group commit on the calling goroutine. In a cluster it does not, because a hung local disk must not
// block the caller when the other replicas can commit without it.
func (b *Manager) BatchWrites(f func()) {
	if b.cluster != nil {
		b.replicas.Coalesce(f)
		return
	}
	b.store.Lead(func() { b.replicas.Coalesce(f) })
}

// CommitInLoop is like BatchWrites, but for an event loop, whose connections return to their own goroutines if it
// blocks. It therefore runs the group commit on the calling goroutine in a cluster too, unless the disk is slow.
func (b *Manager) CommitInLoop(f func()) (more bool) {
	if b.store.SyncsQuickly() {
		b.store.Lead(func() { b.replicas.Coalesce(f) })
	} else {
		b.BatchWrites(f)
	}
	return false
}

// Accept validates an encoded batch and returns an append for it, ready for routing.
func (t *Topic) Accept(raw []byte, done func(leader.Result, error)) (leader.Append, error) {
	state := t.state.Load()
	return leader.Accept(state.Info, len(state.activeRanges) > 1, raw, t.b.replicas.Now(), done)
}

// acceptTrusted is like Accept for a batch that a broker has built, or has accepted and forwarded.
func (t *Topic) acceptTrusted(raw []byte, done func(leader.Result, error)) (leader.Append, error) {
	state := t.state.Load()
	return leader.AcceptTrusted(state.Info, len(state.activeRanges) > 1, raw, t.b.replicas.Now(), done)
}

// Append routes an append to the ranges that own its keys, splitting it if necessary. Batches without keys are
// distributed round-robin.
func (t *Topic) Append(a leader.Append) {
	state := t.state.Load()
	if len(state.activeRanges) == 1 {
		t.appendPart(state.activeRanges[0], &a)
		return
	}
	if state.routes.HasKafkaPartitioner() && a.Kind == leader.AppendBatch && a.Producer() != nil {
		t.appendByPartitioner(state, a)
		return
	}
	turn := uint64(0)
	if !a.Span.Valid() {
		turn = t.roundRobin.Add(1)
	}
	parts, err := state.routes.Route(&a, turn)
	if err != nil {
		t.b.RejectAppend(&a, err)
		return
	}
	for i := range parts {
		t.appendPart(state.activeRanges[parts[i].To], &parts[i].Append)
	}
}

func (t *Topic) appendPart(r *Range, a *leader.Append) {
	part := r.lock()
	err := r.leader.Append(*a)
	part.UnlockAfterAppend()
	switch {
	case errors.Is(err, leader.ErrMoved):
		// The range was split or merged after it was chosen. Route the append to its children.
		t.Refresh()
		t.Append(*a)
	case err != nil:
		t.b.RejectAppend(a, err)
	}
}

// retryAppend queues an append again, to be retried once the range has a leader.
func (r *Range) retryAppend(a leader.Append) {
	part := r.lock()
	err := r.leader.QueueForRetry(a)
	part.FlushAndUnlock()
	switch {
	case errors.Is(err, leader.ErrMoved):
		r.t.Refresh()
		r.t.Append(a)
	case err != nil:
		r.b.RejectAppend(&a, err)
	}
}

// migrateQueuedAppends moves the queued appends of ranges that were split or merged to their children, in
// order. It must be called before the new topic state is published, so that no new append can overtake them.
// After publishing, the caller must call the returned function to dispatch the appends and wake readers.
func (t *Topic) migrateQueuedAppends(before, next *topicState) (then func()) {
	var refused []func()
	toDispatch := t.inheritState(before, next)
	for _, r := range before.activeRanges {
		if cr, ok := next.Info.Range(r.id); ok && !cr.Sealed() {
			continue
		}
		part := r.lock()
		waiting := r.leader.Moved()
		part.FlushAndUnlock()
		for _, a := range waiting {
			parts, err := next.routes.Route(&a, 0)
			if err != nil {
				refused = append(refused, func() { t.b.RejectAppend(&a, err) })
				continue
			}
			for i := range parts {
				to := next.activeRanges[parts[i].To]
				to.leader.QueueFromParent(parts[i].Append)
				toDispatch[to] = true
			}
		}
	}
	return func() {
		for r := range toDispatch {
			part := r.lock()
			r.leader.DispatchQueued()
			part.FlushAndUnlock()
		}
		for _, f := range refused {
			f()
		}
		t.log.Notifier.Notify()
	}
}

// inheritState passes the in-memory producer state and key indexes of parent ranges to their new children, and
// returns the children that were initialized this way. Any other child recovers its state from the log.
//
// Only the last leader of a parent has its complete state, and that process is also the children's first
// leader. The parents must be sealed, and the new topic state must not be published yet.
func (t *Topic) inheritState(before, next *topicState) (initialized map[*Range]bool) {
	initialized = map[*Range]bool{}
	ended := map[ident.RangeID]*Range{}
	for _, r := range before.activeRanges {
		ended[r.id] = r
	}
	for _, r := range next.activeRanges {
		if ended[r.id] != nil {
			continue
		}
		if old := before.activeRange(r.keyRange.First); old.keyRange.First == r.keyRange.First {
			r.view.known.Store(old.view.known.Load()) // so that the partition's stable offset does not go back
		}
		cr, _ := next.Info.Range(r.id)
		var known leader.Parents
		for _, id := range cr.Parents {
			parent, ok := next.Info.Range(id)
			if p := ended[id]; ok && p != nil {
				part := p.lock()
				p.leader.ExportState(&known, parent)
				part.FlushAndUnlock()
			}
		}
		if r.leader.Inherit(&known, cr) {
			initialized[r] = true
		}
	}
	return initialized
}

// waitFor returns the error received from the channel, or a canceled error if ctx ends first.
func waitFor(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return status.New(status.Canceled, "the append was canceled while waiting for its result: %w", ctx.Err())
	}
}

// continueAppend runs f in a goroutine, or rejects the append if the broker is closed. The caller may hold the
// range lock, so even the rejection needs a goroutine: its callback may submit another append.
func (b *Manager) continueAppend(a *leader.Append, f func()) {
	b.SpawnOr(f, func() { go b.RejectAppend(a, errClosed) })
}

// completeAppend updates the produce metrics and calls the append's callback. It does nothing if the append has
// already been completed.
//
// Pass the topic only if this broker wrote the append as the leader, and nil otherwise. That keeps a forwarded
// append from being counted in the topic's traffic on both brokers.
func (b *Manager) completeAppend(a *leader.Completion, now quorum.Instant, led *Topic) {
	m := b.metrics
	a.Err = b.ExplainNoLeader(a.Err)
	res, err, due := a.Finish()
	switch {
	case !due:
		return
	case a.Internal && a.Records == 0, a.Kind == leader.AppendFence, a.Kind == leader.AppendTxnStep:
	case err != nil:
		m.ProduceFailed(err)
	case res.Duplicate:
		m.ProduceRepeated.Inc()
	default:
		m.Produce.Observe(time.Duration(now - a.Began).Seconds())
		records := a.Appended(&res)
		m.ProduceRecords.Add(float64(records))
		m.ProduceBytes.Add(float64(a.AppendedBytes()))
		if led != nil {
			m.Traffic.Appended(led.id, led.name, records, a.AppendedBytes())
		}
	}
	a.Done(res, err)
}

// RejectAppend completes an append that was never written, with the given error.
func (b *Manager) RejectAppend(a *leader.Append, err error) {
	refused := leader.Reject(a, err)
	b.completeAppend(&refused, b.replicas.Now(), nil)
}
