package node

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// CheckNewKeys returns limit_reached if one of the bound effects adds a key for which its leader has no memory. A committed
// transaction cannot be undone, and an effect that waits for memory would block the later ones on existing keys.
//
// It contacts the leaders only while the key memory of some node is nearly full. Effects that pass the check just before it
// is full use the margin of membudget.KeyShare.AdmitsEffects.
func (b *Broker) CheckNewKeys(ctx context.Context, effects []outbox.Effect) error {
	if !b.members.SomeKeyMemoryLow() || !b.Level().Has(feature.KeyDryRuns) {
		return nil
	}
	batches := b.dryRuns(effects)
	done := make(chan *kv.WriteBatch, len(batches))
	for _, w := range batches {
		w.Done = func() { done <- w }
	}
	b.Keys.WriteKeys(batches...)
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
func (b *Broker) dryRuns(effects []outbox.Effect) (batches []*kv.WriteBatch) {
	byTopic := map[string]*kv.WriteBatch{}
	for i := range effects {
		e := &effects[i]
		if t, err := b.Topics.Lookup(e.Topic.Name); err != nil || !t.Info().ReadByKey() || e.Kind == outbox.Append && e.Key == nil {
			continue
		}
		w := byTopic[e.Topic.Name]
		if w == nil {
			w = &kv.WriteBatch{Topic: e.Topic.Name}
			byTopic[e.Topic.Name], batches = w, append(batches, w)
		}
		// The key is copied because the batch may outlive the request.
		w.Ops = append(w.Ops, leader.KeyWrite{
			Topic: e.Topic.Name, Key: append([]byte{}, e.Key...), Change: leader.KeyWriteOf(e).Change, If: leader.DryRun,
		})
	}
	return batches
}
