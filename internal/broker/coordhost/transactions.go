package coordhost

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// BindEffects validates the effects of a transaction; see topics.Effects.Bind.
func (h *Host) BindEffects(effects []outbox.Effect) error {
	return h.cfg.Topics.Effects().Bind(effects)
}

// CheckKeyMemory returns an error if this broker has no memory for the entry of a transaction.
func (h *Host) CheckKeyMemory() error { return h.cfg.Topics.CheckTransactionMemory() }

// Deliver applies effects of transactions to their topic; see topics.Effects.Deliver.
func (h *Host) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	h.cfg.Topics.Effects().Deliver(d, done)
}

// RangeStarts returns the boundaries of a topic's active ranges as leader.Cuts does, or nil if the topic is not in the
// local catalog.
func (h *Host) RangeStarts(topic ident.TopicID) (starts []ident.Position) {
	h.cfg.Control.View(func(c *catalog.Catalog) {
		if t, ok := c.Topic(topic); ok {
			starts = leader.Cuts(t)
		}
	})
	return starts
}

// Predecessors returns the IDs of the deleted topics that had the same name as the given one, oldest first.
func (h *Host) Predecessors(topic ident.TopicID) (ids []ident.TopicID) {
	h.cfg.Control.View(func(c *catalog.Catalog) {
		if t, ok := c.Topic(topic); ok {
			ids = c.DeletedNamed(t.Name)
		}
	})
	return ids
}

// BatchWrites flushes the writes that f submits together; see topics.Manager.BatchWrites.
func (h *Host) BatchWrites(f func()) { h.cfg.Topics.BatchWrites(f) }

// CheckNewKeys returns limit_reached if one of the bound effects adds a key for which its leader has no memory. A committed
// transaction cannot be undone, and an effect that waits for memory would block the later ones on existing keys.
//
// It contacts the leaders only while the key memory of some node is nearly full. Effects that pass the check just before it
// is full use the margin of membudget.KeyShare.AdmitsEffects.
func (h *Host) CheckNewKeys(ctx context.Context, effects []outbox.Effect) error {
	if !h.cfg.Members.SomeKeyMemoryLow() {
		return nil
	}
	batches := h.dryRuns(effects)
	done := make(chan *kv.WriteBatch, len(batches))
	for _, w := range batches {
		w.Done = func() { done <- w }
	}
	h.cfg.Keys.WriteKeys(batches...)
	for range batches {
		select {
		case <-ctx.Done():
			return status.New(status.Unavailable, "the transaction was not started: %w", context.Cause(ctx))
		case w := <-done:
			for _, out := range w.Outcomes {
				if status.CodeOf(out.Err) == status.LimitReached {
					return out.Err
				}
			}
		}
	}
	return nil
}

// dryRuns returns a batch for each topic with a key index, with a dry run of each effect that may add a key to it.
func (h *Host) dryRuns(effects []outbox.Effect) (batches []*kv.WriteBatch) {
	byTopic := map[string]*kv.WriteBatch{}
	for i := range effects {
		e := &effects[i]
		if t, err := h.cfg.Topics.Lookup(e.Topic.Name); err != nil || !t.Info().ReadByKey() || e.Kind == outbox.Append && e.Key == nil {
			continue
		}
		w := byTopic[e.Topic.Name]
		if w == nil {
			w = &kv.WriteBatch{Topic: e.Topic.Name}
			byTopic[e.Topic.Name], batches = w, append(batches, w)
		}
		// The key is copied because the batch may outlive the request.
		w.Ops = append(w.Ops, leader.KeyWrite{
			Topic: e.Topic.Name, Key: append([]byte{}, e.Key...), Change: leader.KeyWriteOf(e).Change, DryRun: true,
		})
	}
	return batches
}
