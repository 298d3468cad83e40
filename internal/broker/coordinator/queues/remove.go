package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Delete implements session.Handler.
func (h *queue) Delete(ctx context.Context) error {
	return h.transactions.pending.Without(ctx, func(ctx context.Context) error {
		if h.q.state.IsSharded() {
			return h.shards.deleteAll(ctx)
		}
		return h.q.eraser().closeAndErase(ctx)
	})
}

// Remove implements session.Service.
func (svc *Service) Remove(ctx context.Context, key, entry []byte) error {
	e := &eraser{svc: svc, key: key, parts: rq.LayoutOf(entry).Of}
	return e.closeAndErase(ctx)
}

// isRemoving reports whether this broker is deleting a queue, whose state may then name data that is gone.
func (svc *Service) isRemoving(key []byte) bool {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return svc.removing[string(key)] > 0
}

func (svc *Service) addRemoving(key []byte, n int) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if svc.removing[string(key)] += n; svc.removing[string(key)] == 0 {
		delete(svc.removing, string(key))
	}
}

// eraser deletes the stored data of a queue.
//
// It stops once another coordinator has taken over, because that one may have finished the deletion, and a new queue with
// the same name has the same keys.
type eraser struct {
	svc   *Service
	key   []byte
	parts int
	// own is the session that has begun the deletion. It is nil if the queue cannot be loaded.
	own *session.Session
}

func (q *instance) eraser() *eraser {
	return &eraser{svc: q.svc, key: q.key, parts: q.state.Of, own: q.own}
}

// closeAndErase is like erase. It first closes the queue, and keeps this broker from loading it meanwhile.
func (e *eraser) closeAndErase(ctx context.Context) error {
	e.svc.addRemoving(e.key, 1)
	defer e.svc.addRemoving(e.key, -1)
	e.svc.sessions.CloseDeleted(e.key)
	return e.erase(ctx)
}

// erase deletes the queue's dead letters, its waiting jobs and the states of its shards. The first shard's state is deleted
// last, because the other data is found through it.
func (e *eraser) erase(ctx context.Context) error {
	svc, key := e.svc, e.key
	// A queue that has moved may have data in any side store, and its state may be too corrupt to tell in which.
	if err := svc.b.SyncCatalog(ctx); err != nil {
		return err
	}
	for _, name := range statestore.RecordStores() {
		if !svc.b.KnowsStateStore(name) {
			continue
		}
		for _, prefix := range [][]byte{overflowKey(queuePrefix(key)), queuePrefix(key)} {
			if err := e.clear(ctx, name, prefix); err != nil {
				return err
			}
		}
	}
	for number := e.parts - 1; number > 0; number-- {
		store, err := svc.dir.Store(ctx, number)
		if err == nil {
			err = e.delete(ctx, store, key)
		}
		if err != nil {
			return err
		}
		svc.dir.RemoveBases(ctx, number, key)
	}
	return svc.dir.Delete(ctx, key, func(l *ownership.Location) error {
		if e.own == nil {
			return nil
		}
		return e.own.CheckNoSuccessor(l)
	})
}

// clear deletes all keys with the given prefix from the named state store.
func (e *eraser) clear(ctx context.Context, name string, prefix []byte) error {
	store, err := e.svc.b.StateStore(ctx, name)
	if err != nil {
		return err
	}
	// ScanKeys also lists reservations, whose deletion makes the writes that are still in flight fail.
	for after := []byte(nil); ; {
		keys, next, err := store.ScanKeys(ctx, prefix, after)
		if err == nil {
			err = e.delete(ctx, store, keys...)
		}
		if after = next; err != nil || next == nil {
			return err
		}
	}
}

// delete deletes keys, unless another coordinator may have written them before the call.
func (e *eraser) delete(ctx context.Context, store *statestore.Store, keys ...[]byte) error {
	if e.own != nil && len(keys) > 0 {
		l, err := e.svc.dir.LookUp(ctx, e.key)
		if err == nil {
			err = e.own.CheckNoSuccessor(&l)
		}
		if err != nil {
			return err
		}
	}
	return store.Delete(ctx, keys...)
}
