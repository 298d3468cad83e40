package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/statestore"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Delete implements session.Handler.
func (h *queue) Delete(ctx context.Context) error {
	return h.transactions.pending.Without(ctx, func(ctx context.Context) error {
		if h.q.state.IsSharded() {
			return h.shards.deleteAll(ctx)
		}
		return h.q.svc.Remove(ctx, h.q.key, nil)
	})
}

// Remove implements session.Service.
func (svc *Service) Remove(ctx context.Context, key, entry []byte) error {
	svc.sessions.CloseDeleted(key)
	return svc.erase(ctx, key, rq.LayoutOf(entry).Of)
}

// erase deletes the stored data of a queue: its dead letters, its delayed records and the states of
// its shards. The first shard's state is deleted last, because the other data is found through it.
func (svc *Service) erase(ctx context.Context, key []byte, parts int) error {
	// A queue that has moved may have data in any side store, and its state may be too corrupt to tell in which.
	if err := svc.b.SyncCatalog(ctx); err != nil {
		return err
	}
	for _, name := range statestore.RecordStores() {
		if !svc.b.KnowsStateStore(name) {
			continue
		}
		for _, prefix := range [][]byte{overflowKey(queuePrefix(key)), queuePrefix(key)} {
			if err := svc.clear(ctx, name, prefix); err != nil {
				return err
			}
		}
	}
	for number := parts - 1; number > 0; number-- {
		store, err := svc.dir.Store(ctx, number)
		if err != nil {
			return err
		}
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
		if svc.b.Level().Has(feature.SpreadReaders) {
			svc.dir.RemoveBases(ctx, number, key)
		}
	}
	return svc.dir.Delete(ctx, key, func() {
		if parts == 0 {
			svc.sessions.CloseDeleted(key) // a concurrent request has loaded the state again
		}
	})
}

// clear deletes all keys with the given prefix from the named state store.
func (svc *Service) clear(ctx context.Context, name string, prefix []byte) error {
	store, err := svc.b.StateStore(ctx, name)
	if err != nil {
		return err
	}
	// ScanKeys also lists reservations, whose deletion makes the writes that are still in flight fail.
	for after := []byte(nil); ; {
		keys, next, err := store.ScanKeys(ctx, prefix, after)
		if err == nil {
			err = store.Delete(ctx, keys...)
		}
		if after = next; err != nil || next == nil {
			return err
		}
	}
}
