package coordinator

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
)

// EraseCopies deletes what the topic's queues hold of the records that its erasures cover, up to the one with the given number. Groups
// hold only cursors. All nodes must have those erasures in their catalogs, and the log must be swept.
//
// It may be called on any node. If the work takes long, it returns an unavailable error, and the caller repeats the call.
func (c *Coordinator) EraseCopies(ctx context.Context, topic ident.TopicID, through uint64) error {
	if err := c.b.SyncCatalog(ctx); err != nil || !c.b.KnowsStateStore(statestore.Readers) {
		return err
	}
	return c.queues.EraseKeys(ctx, topic, through)
}

// AwaitTransactions returns once the transactions that were committed before the call have applied their effects to a topic, and no
// longer store them. It may be called on any node, and returns an unavailable error if that takes long.
func (c *Coordinator) AwaitTransactions(ctx context.Context, topic ident.TopicID) error {
	return c.relays.AwaitEntries(ctx, func(e *outbox.Entry) bool {
		return slices.ContainsFunc(e.Effects, func(effect outbox.Effect) bool { return effect.Topic.ID == topic })
	})
}
