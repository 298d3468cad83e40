package topics

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/status"
)

// Produce appends one batch. It never blocks: done is called once, perhaps
// before Produce returns, perhaps from another goroutine, and must be quick.
// Two calls one after the other for one topic are appended in that order, as long
// as its ranges keep their leaders. The errors are topic_not_found, batch_corrupt,
// batch_too_large, record_too_large, invalid_argument (a record without a key, to a
// cache), disk_full, overloaded and unavailable, which
// all mean that nothing was appended, and store_failed, no_quorum and
// unknown_outcome, which leave it unknown. Of a batch with a producer's sequences
// they are also those of producers.Judge, and range_moved, as a *Refusal where that
// has more to say.
func (b *Base) Produce(req ProduceRequest, done func(leader.Result, error)) {
	t, err := b.Lookup(req.Topic)
	if err != nil {
		b.metrics.ProduceErrors.Inc()
		done(leader.Result{}, err)
		return
	}
	a, err := t.Accept(req.Batch, done)
	if err == nil {
		err = a.Demand(t.Info(), req.If)
	}
	if err != nil {
		b.Refuse(&a, err)
		return
	}
	routes := &t.state.Load().routes
	if cuts, size := routes.Hint(req.KeyRanges, a.Span), routes.BatchBytes(len(req.Batch)); cuts != nil || size > 0 {
		a.Done = func(res leader.Result, err error) {
			res.Cuts, res.BatchBytes = cuts, size
			done(res, err)
		}
	}
	a.UploadKey = req.UploadKey
	if req.Fence {
		t.AppendFenced(a)
		return
	}
	t.Append(a)
}

// LeadAlone calls f, which hands in writes, and on a single node runs their commit round. In a cluster a disk that hangs must not
// hold the caller: the others may commit without it.
func (b *Base) LeadAlone(f func()) {
	if b.cluster != nil {
		b.replicas.Gather(f)
		return
	}
	b.store.Lead(func() { b.replicas.Gather(f) })
}

// Accept validates a batch and notes what its range has to know of it.
func (t *Topic) Accept(raw []byte, done func(leader.Result, error)) (leader.Append, error) {
	state := t.state.Load()
	a, err := leader.Accept(state.Info, len(state.activeRanges) > 1, raw, t.b.replicas.Now(), done)
	if err == nil && a.Messages() {
		err = t.b.Needs(2, "a message with an identity")
	}
	return a, err
}

// Append hands an append to the ranges that have its keys.
func (t *Topic) Append(a leader.Append) {
	state := t.state.Load()
	if len(state.activeRanges) == 1 {
		t.appendPart(state.activeRanges[0], &a)
		return
	}
	turn := uint64(0)
	if !a.Span.Valid() {
		turn = t.turn.Add(1)
	}
	parts, err := state.routes.Route(&a, turn)
	if err != nil {
		t.b.Refuse(&a, err)
		return
	}
	for i := range parts {
		t.appendPart(state.activeRanges[parts[i].To], &parts[i].Append)
	}
}

func (t *Topic) appendPart(r *Range, a *leader.Append) {
	part := r.lock()
	err := r.Append(*a)
	part.UnlockAppended()
	switch {
	case errors.Is(err, leader.ErrMoved):
		// The range was split or merged since it was picked; its keys are in
		// the ranges that continue it.
		t.Refresh()
		t.Append(*a)
	case err != nil:
		t.b.Refuse(a, err)
	}
}

// AppendGroup appends changes of keys that this process can append at once, see leader.Range.AppendGroup.
func (r *Range) AppendGroup(writes []*leader.GroupWrite, done func([]*leader.GroupWrite, leader.Result, error)) (left []*leader.GroupWrite) {
	part := r.lock()
	defer part.Unlock()
	return r.Range.AppendGroup(writes, done)
}

// again has an append wait for a leader once more.
func (r *Range) again(a leader.Append) {
	part := r.lock()
	err := r.Wait(a)
	part.Unlock()
	switch {
	case errors.Is(err, leader.ErrMoved):
		r.t.Refresh()
		r.t.Append(a)
	case err != nil:
		r.b.Refuse(&a, err)
	}
}

// handOver takes what waits at the ranges that have ended, in its order, to
// those that continue them, before anybody else can append there: next is not
// to be seen yet. What it gives is to be called when it is.
func (t *Topic) handOver(before, next *topicState) (then func()) {
	var refused []func()
	begun := t.inherit(before, next)
	for _, r := range before.activeRanges {
		if cr, ok := next.Info.Range(r.id); ok && !cr.Sealed() {
			continue
		}
		part := r.lock()
		waiting := r.Moved()
		part.Unlock()
		for _, a := range waiting {
			parts, err := next.routes.Route(&a, 0)
			if err != nil {
				refused = append(refused, func() { t.b.Refuse(&a, err) })
				continue
			}
			for i := range parts {
				to := next.activeRanges[parts[i].To]
				to.Follow(parts[i].Append)
				begun[to] = true
			}
		}
	}
	return func() {
		for r := range begun {
			part := r.lock()
			r.Find()
			part.Unlock()
		}
		for _, f := range refused {
			f()
		}
		t.log.News.Tell()
	}
}

// inherit gives the ranges that continue others what those know of producers and keys, as
// far as it is known here; the log has the rest. Only their last leader knows them to
// their end, and it is the first one of their children. The ranges before take no appends
// any more, and nobody sees next yet.
func (t *Topic) inherit(before, next *topicState) (begun map[*Range]bool) {
	begun = map[*Range]bool{}
	ended := map[ident.RangeID]*Range{}
	for _, r := range before.activeRanges {
		ended[r.id] = r
	}
	for _, r := range next.activeRanges {
		if ended[r.id] != nil {
			continue
		}
		cr, _ := next.Info.Range(r.id)
		var known leader.Parents
		for _, id := range cr.Parents {
			parent, ok := next.Info.Range(id)
			if p := ended[id]; ok && p != nil {
				part := p.lock()
				p.Leave(&known, parent)
				part.Unlock()
			}
		}
		if r.Inherit(&known, cr) {
			begun[r] = true
		}
	}
	return begun
}

// waitFor returns what done was told, or why nobody waits for it.
func waitFor(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return status.New(status.Canceled, "waiting for the log was canceled: %w", ctx.Err())
	}
}
