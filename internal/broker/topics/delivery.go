package topics

import (
	"slices"

	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// This file validates the effects (the writes) of transactions, and delivers the effects of committed transactions to
// their target ranges.

// Effects validates and applies the writes of transactions. It is safe for concurrent use.
type Effects struct{ b *Manager }

// Effects returns the applier of transactions' writes to the broker's topics.
func (b *Manager) Effects() *Effects { return &Effects{b} }

// Bind validates the effects of a transaction and sets their topic IDs. It checks everything that could make
// a range reject them, because nothing can be rejected once the transaction is committed (T2). It does not check
// permissions or quotas. It may block to sync or change the catalog.
func (x *Effects) Bind(effects []outbox.Effect) error {
	if err := outbox.Check(effects); err != nil {
		return err
	}
	// Look up each topic name once, so that all its effects get the same topic ID even if the topic is being recreated.
	bound := make(map[string]*topicState, 4)
	for i := range effects {
		e := &effects[i]
		state := bound[e.Topic.Name]
		if state == nil {
			t, err := x.b.Lookup(e.Topic.Name)
			if err != nil {
				return outbox.EffectError(i, e, err)
			}
			state = t.state.Load()
			bound[e.Topic.Name] = state
		}
		info := state.Info
		err := leader.CheckEffect(info, e)
		if err == nil && e.Kind != outbox.Append && info.Type == catalog.Log {
			err = CheckLogKeyWrites(info)
		}
		if err != nil {
			return outbox.EffectError(i, e, err)
		}
		e.Topic = outbox.Target{Name: info.Name.Short(), ID: info.ID}
		if e.Placed = e.Key != nil && state.routes.HasKafkaPartitioner(); e.Placed {
			e.Position = state.routes.PositionOf(e.Key)
		}
	}
	if len(bound) > 1 && slices.ContainsFunc(effects, func(e outbox.Effect) bool { return e.Conditional() }) {
		// Two spellings of one topic name may have hidden from the first check that an earlier effect writes the key of
		// the conditional effect. The names are canonical now, so check again.
		if err := outbox.Check(effects); err != nil {
			return err
		}
	}
	// An older program would ignore unfinished outbox entries, and omit the record of applied effects from its snapshots (T15).
	return x.b.pinFloor(x.b.ctx, "transactions")
}

// Deliver applies the effects of committed transactions to their topic, without waiting for the result. done is
// called exactly once, possibly before Deliver returns, and must not block. After an error any of the effects may
// have been applied, and the delivery can be repeated. The error is topic_not_found only if an up-to-date catalog
// shows that the topic was deleted (T10).
func (x *Effects) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	b := x.b
	b.mu.RLock()
	t := b.topics[d.Topic.ID]
	b.mu.RUnlock()
	if t != nil && !t.Gone() {
		t.deliver(d, done)
		return
	}
	b.SpawnOr(func() {
		t, err := x.findTarget(d.Topic)
		if err != nil {
			done(outbox.Receipt{}, err)
			return
		}
		t.deliver(d, done)
	}, func() { done(outbox.Receipt{}, errClosed) })
}

// findTarget returns the topic that effects were bound to. It syncs the catalog first, because the local one may
// still have an earlier topic of the same name.
func (x *Effects) findTarget(target outbox.Target) (*Topic, error) {
	b := x.b
	name, err := catalog.ParseName(target.Name)
	if err != nil {
		return nil, err
	}
	if err := b.control.BarrierOf(b.ctx, name); err != nil {
		return nil, err
	}
	t, err := b.LookupName(name)
	if status.CodeOf(err) == status.TopicNotFound || err == nil && t.id != target.ID {
		b.log.Warn("dropping the writes of committed transactions, because their topic was deleted", "topic", name)
		return nil, status.New(status.TopicNotFound, "topic %q was deleted", target.Name)
	}
	return t, err
}

func (t *Topic) deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	t.Append(leader.Deliver(d, t.b.replicas.Now(), func(res leader.Result, err error) {
		if status.CodeOf(err) == status.TopicNotFound {
			// Only findTarget, which syncs the catalog, may decide that effects are dropped because their topic was
			// deleted. Return a transient error, so that a retry of the delivery reaches findTarget.
			err = status.New(status.Unavailable, "topic %q is being deleted", d.Topic.Name)
		}
		if err != nil {
			done(outbox.Receipt{}, err)
			return
		}
		t.logOverflows(d, res.Receipt.Overflowed)
		done(*res.Receipt, nil)
	}))
}

// logOverflows logs the counter additions that a delivery skipped because their sums would overflow. The message
// includes the key and delta of the first one.
func (t *Topic) logOverflows(d *outbox.Delivery, skipped []outbox.ID) {
	if len(skipped) == 0 {
		return
	}
	if i := slices.IndexFunc(d.Items, func(it outbox.Item) bool { return it.ID == skipped[0] }); i >= 0 {
		t.b.log.Error("skipped adds of committed transactions, because the sums would overflow 64 bits",
			"topic", t.name, "adds", len(skipped), "key", string(d.Items[i].Key), "delta", d.Items[i].Delta)
	}
}

// handleDelivery handles a delivery forwarded by another broker.
func (s peerServer) handleDelivery(m peer.Message, reply rpc.Reply) {
	var q peerpb.ProduceRequest
	var r *Range
	var d *outbox.Delivery
	err := q.UnmarshalVT(m.Body)
	if err == nil {
		r, err = s.b.ActiveRange(q.Topic, q.Range)
	}
	if err == nil {
		d, err = outbox.DecodeDelivery(m.Payload, outbox.Target{Name: r.t.Name(), ID: r.t.id})
	}
	if err != nil {
		reply.Fail(err)
		return
	}
	a := leader.Deliver(d, s.b.replicas.Now(), func(res leader.Result, err error) {
		if err != nil {
			reply.Fail(err)
			return
		}
		reply.SendEncoded(res.Receipt.Encode())
	})
	if err = r.SubmitFromPeer(a); err != nil {
		s.b.RejectAppend(&a, err)
	}
}
