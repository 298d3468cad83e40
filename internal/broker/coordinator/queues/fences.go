package queues

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
)

// fences holds a session's view of the queue's fence in each store that it writes; see statestore.Fence. It is safe for
// concurrent use.
type fences struct {
	mu      sync.Mutex
	byStore map[ident.TopicID]*statestore.Fence
}

func (fs *fences) in(store *statestore.Store, queue []byte) *statestore.Fence {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.byStore[store.ID()]
	if f == nil {
		f = statestore.NewFence(queue)
		fs.byStore = with(fs.byStore, store.ID(), f)
	}
	return f
}

// openStore returns the named store, which it creates if necessary. Every write of a loaded queue to anything but its state goes
// through the result, whose methods must be called without q.mu.
func (q *instance) openStore(ctx context.Context, name string) (statestore.Fenced, error) {
	store, err := q.b.StateStore(ctx, name)
	if err != nil {
		return statestore.Fenced{}, err
	}
	return q.besideOlderOwners(store.Behind(q.fences.in(store, q.key), q.confirmWrite)), nil
}

// confirmWrite is like session.Session.ConfirmOwnership. It also fails once the topic is deleted, because another broker then erases
// the queue without taking it over.
func (q *instance) confirmWrite(ctx context.Context) error {
	if _, exists := q.b.TopicName(ident.TopicID(q.key[1:])); !exists {
		return coord.ErrDeleted
	}
	return q.own.ConfirmOwnership(ctx)
}

// openStoreAsGuest is like instance.openStore, for a caller that does not own the queue with the given key. Its writes are
// confirmed for as long as the queue exists, so they must be harmless to any owner.
func (svc *Service) openStoreAsGuest(ctx context.Context, name string, key []byte) (statestore.Fenced, error) {
	store, err := svc.b.StateStore(ctx, name)
	return store.Behind(statestore.NewFence(key), func(ctx context.Context) error {
		l, err := svc.dir.LookUp(ctx, key)
		if err != nil {
			return err
		}
		if l.State() == nil {
			return coord.ErrDeleted
		}
		first, err := svc.inspectQueue(key, l.State())
		if err == nil && first.Deleting {
			return coord.ErrDeleted
		}
		return err
	}), err
}
