package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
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
	for _, name := range []string{deadTopic, scheduleTopic} {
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
	list := statestore.Pages{Store: store, Prefix: prefix}
	for more := true; more; {
		var items []kv.KeyValue
		if items, more, err = list.Next(ctx, statestore.MaxPageKeys); err != nil {
			return err
		}
		if len(items) == 0 {
			continue
		}
		gone := make([][]byte, len(items))
		for i := range items {
			gone[i] = items[i].Key
		}
		if err := store.Delete(ctx, gone...); err != nil {
			return err
		}
	}
	return nil
}
