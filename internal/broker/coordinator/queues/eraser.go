package queues

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// eraser deletes the stored data of a queue that is no longer served.
type eraser struct {
	svc   *Service
	key   []byte
	parts int
	// confirm fails once another coordinator has taken over. That one may have finished the deletion, and a new queue with the
	// same name has the same keys.
	confirm func(context.Context) error
}

// erase deletes the states of the queue's other shards, so that none of them can confirm another write, and then its dead letters
// and waiting jobs. The first shard's state is deleted last, because the other data is found through it.
func (e *eraser) erase(ctx context.Context) error {
	for number := e.parts - 1; number > 0; number-- {
		if err := e.deleteShard(ctx, number); err != nil {
			return err
		}
	}
	// A queue that has moved may have data in any side store, and its state may be too corrupt to tell in which.
	if err := e.svc.b.SyncCatalog(ctx); err != nil {
		return err
	}
	for _, name := range statestore.RecordStores() {
		if !e.svc.b.KnowsStateStore(name) {
			continue
		}
		if err := e.clear(ctx, name); err != nil {
			return err
		}
	}
	return e.svc.dir.Delete(ctx, e.key, func(*ownership.Location) error { return e.confirm(ctx) })
}

// deleteShard deletes the state of a shard, on condition of its version like any other write of a state.
func (e *eraser) deleteShard(ctx context.Context, number int) error {
	store, err := e.svc.dir.Store(ctx, number)
	if err != nil {
		return err
	}
	for {
		v, err := store.Get(ctx, e.key)
		if err == nil && v.Found {
			if err = e.confirm(ctx); err == nil {
				err = store.DeleteVersion(e.key, v.Version)
			}
		}
		if err == nil {
			e.svc.dir.RemoveBases(ctx, number, e.key)
		}
		if !errors.Is(err, statestore.ErrDeposed) {
			return err
		}
	}
}

// clear deletes the queue's keys from the named store. It raises the fence first, so that none appears afterwards.
func (e *eraser) clear(ctx context.Context, name string) error {
	unfenced, err := e.svc.b.StateStore(ctx, name)
	if err != nil {
		return err
	}
	store := unfenced.Behind(statestore.NewFence(e.key), e.confirm)
	if err := store.Raise(ctx); err != nil {
		return err
	}
	for _, prefix := range [][]byte{overflowKey(queuePrefix(e.key)), queuePrefix(e.key)} {
		for after, more := []byte(nil), true; more; more = after != nil {
			var keys [][]byte
			if keys, after, err = store.ScanKeys(ctx, prefix, after); err == nil {
				err = store.Delete(ctx, keys...)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
