package queues

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Restore loads the stored state, or creates the state of a new queue.
func (h *queue) Restore(ctx context.Context, stored []byte) (found session.Restored, err error) {
	q := h.q
	if q.svc.isRemoving(q.key) {
		return found, coord.ErrDeleted
	}
	_, _, found.HandedOver = rq.HandoverInfo(stored, 0)
	if q.keyed, q.compacted, err = q.b.KeyedTopic(q.topic); err != nil {
		return found, err
	}
	q.erased.Store(q.svc.erasedKeysOf(q.key))
	var first *rq.State
	if q.part.Number > 0 {
		if first, stored, err = h.shards.partState(ctx, stored); err != nil {
			return found, err
		}
	}
	if stored == nil {
		at, err := q.b.Resolve(ctx, q.topic, logreader.Start{})
		q.adopt(rq.New(rq.Settings{MaxAttempts: rq.DefaultAttempts}, at))
		q.state.Schedule.Migrated = true
		q.state.Letters.Current = rq.SideLetterStore(q.own.StoreNumber)
		return found, cmp.Or(err, q.svc.attachTopic(q.key, q.state))
	}
	var state *rq.State
	if state, found.Repaired, err = q.decodeState(stored); err != nil {
		return found, err
	}
	if t := q.svc.topicOf(q.key); t != nil && state.MayLackRanges(t) {
		if err := q.b.SyncCatalog(ctx); err != nil {
			return found, err
		}
	}
	h.remover.begun.Store(state.Deleting)
	if first == nil {
		first = state
		first.AbortReset()
	}
	if err = cmp.Or(state.ApplyReset(first), q.svc.attachTopic(q.key, state)); err == nil {
		var rewound bool
		rewound, err = q.rewindMisplacedKeys(ctx, state)
		found.Repaired = found.Repaired || rewound
	}
	if q.adopt(state); first == state {
		state.SetLetterStore(rq.SideLetterStore(q.own.StoreNumber))
	} else {
		state.FollowLetterStores(first)
	}
	h.waiting.inbox.resume()
	return found, err
}

// decodeState decodes a stored state, and continues the leases that were handed over with it.
func (q *instance) decodeState(stored []byte) (state *rq.State, repaired bool, err error) {
	nonce, clock, handed := rq.HandoverInfo(stored, q.b.Now())
	if handed {
		q.began = time.Now().Add(-clock)
	}
	if state, repaired, err = rq.LoadOrRepair(stored, q.now(), q.b.Now()); err != nil {
		return nil, false, q.svc.dir.ExplainCorrupt(q.key, err)
	}
	if repaired {
		q.env.Log.Warn("repaired the corrupt state of a queue, which listed some jobs twice", "topic", q.topic, "queue", q.name, "part", q.part.Number)
	}
	// The original of a restored cluster has issued further receipts with the same nonce.
	if handed && !q.own.Restored() && !repaired {
		q.receipts.nonce = nonce
	}
	return state, repaired, nil
}

// adopt sets the queue's state, whose generation must not change afterwards.
func (q *instance) adopt(state *rq.State) {
	q.state, q.dispatcher = state, rq.NewDispatcher(state)
	q.keys, q.receipts.generation = storeKeys{queue: q.key, generation: state.Generation}, state.Generation
	q.keepErrors()
}

// Reconcile implements session.Handler.
func (h *queue) Reconcile(ctx context.Context) error {
	if h.q.state.Deleting {
		return nil
	}
	return reconcile(ctx, h.q)
}

// OnTakeover implements session.Hooks.
func (h *queue) OnTakeover(ctx context.Context) error {
	if err := h.shards.onTakeover(ctx); err != nil {
		return err
	}
	h.q.mu.Lock()
	defer h.q.mu.Unlock()
	h.counter.maintain()
	return nil
}

// Admit implements session.Hooks.
func (h *queue) Admit(part rq.Part, m wire.Message) error {
	return cmp.Or(h.shards.admit(part, m), h.remover.admit())
}

// Pinned implements session.Hooks. The shards of a queue have fixed stores.
func (h *queue) Pinned() bool { return h.q.state.IsSharded() }

// Notify implements session.Handler.
func (h *queue) Notify() { h.q.notify() }

// Encode implements session.Handler. The last write of a planned handover includes the leases.
func (h *queue) Encode(b []byte) []byte {
	q := h.q
	q.state.StoresHeldKeys = q.canStoreHeldKeys()
	if q.own.IsLast() {
		h.claims.undoUndelivered()
	}
	if h.sharder.parts > 0 && !q.state.Deleting {
		return h.sharder.encode(b)
	}
	if q.own.IsLast() {
		return q.state.HandOver(b, q.now(), q.b.Now(), q.receipts.nonce)
	}
	return q.state.Store(b, q.now(), q.b.Now())
}

// OnDurable unblocks the records of an ordered queue that were waiting for the ack of an earlier record to become durable.
func (h *queue) OnDurable() {
	if h.q.state.MarkDurable() {
		h.q.notify()
	}
	h.reader.refillLagging()
	h.waiting.advance()
}

// OnClose logs the loss of a queue that has leases, because their receipts become stale unless they were handed over.
// The caller must hold q.mu.
func (h *queue) OnClose(err error) {
	q := h.q
	q.stopWork()
	if h.waiting.runs.close(); !q.own.IsOpened() {
		return // the takeover failed, so this broker never served the queue
	}
	if err == coord.ErrDeleted || err == errReset || q.state.NeedsReset(q.state) || q.state.Leased() == 0 {
		return
	}
	q.env.Log.Info("stopped coordinating a queue that has leases", "topic", q.topic, "queue", q.name, "part", q.part.Number,
		"leases", q.state.Leased(), "planned", q.own.Draining() || q.own.IsLast(), "reason", err)
}
