package txn

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// AwaitEntries waits until the matching outbox entries that are stored now have been deleted, for at most coord.Timeout. It only reads
// the state stores, so it needs no relay of its own, and later transactions do not delay it.
func (rs *Relays) AwaitEntries(ctx context.Context, matches func(*outbox.Entry) bool) error {
	if err := rs.b.SyncCatalog(ctx); err != nil {
		return err
	}
	deadline := time.Now().Add(coord.Timeout)
	for number, name := range statestore.StateTopics() {
		if !rs.b.KnowsStateStore(name) {
			continue
		}
		store, err := rs.dir.Store(ctx, number)
		if err != nil {
			return err
		}
		entries, err := store.Entries(ctx, []byte{statestore.EntryKind})
		for i := 0; err == nil && i < len(entries); i++ {
			if matches(entries[i].Entry) {
				err = rs.awaitDeletion(ctx, store, entries[i].Key, deadline)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (rs *Relays) awaitDeletion(ctx context.Context, store *statestore.Store, key string, deadline time.Time) error {
	for {
		if v, err := store.Get(ctx, []byte(key)); err != nil || !v.Found {
			return err
		}
		if time.Now().After(deadline) {
			return status.New(status.Unavailable, "an earlier transaction is not finished: `quire cluster status` names the topic that it waits for")
		}
		if err := rs.env.Await(ctx, nil, coord.PollInterval); err != nil {
			return err
		}
	}
}
