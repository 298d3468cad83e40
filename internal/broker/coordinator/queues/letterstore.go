package queues

import (
	"bytes"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// recordStore holds stored copies of records. It is a statestore.Fenced or a letterStore.
type recordStore interface {
	statestore.Scanner
	Get(ctx context.Context, key []byte) (kv.KeyValue, error)
	Delete(ctx context.Context, keys ...[]byte) error
}

// letterStore holds a queue's dead letters, redriven records and redrive markers. It presents the stores in rq.LetterStores as one.
//
// An entry can be in several of them while the letterMover is at work, and then the current store's counts. Reads and deletions go
// to the former stores first, as statestore.Move requires. An operation starts over if the current store has changed by the time it
// ends. The mover starts only after all shards have that change, so it cannot have interfered with one that does not.
type letterStore struct{ q *instance }

func letterStoreName(l rq.LetterStore) string {
	if number, ok := l.Side(); ok {
		return statestore.SideStore(number)
	}
	return statestore.Dead
}

// names returns the names of the stores, with the current one last. The caller must hold q.mu.
func (ls letterStore) names() (names []string) {
	for _, l := range ls.q.state.Letters.Former {
		names = append(names, letterStoreName(l))
	}
	return append(names, letterStoreName(ls.q.state.Letters.Current))
}

// isKnown reports whether the local catalog has any of the stores. The caller must hold q.mu.
func (ls letterStore) isKnown() bool { return slices.ContainsFunc(ls.names(), ls.q.b.KnowsStateStore) }

func (ls letterStore) stores() rq.LetterStores {
	ls.q.mu.Lock()
	defer ls.q.mu.Unlock()
	return ls.q.state.Letters
}

// open returns a store, or nil if it does not exist.
func (ls letterStore) open(ctx context.Context, l rq.LetterStore) (*statestore.Fenced, error) {
	b, name := ls.q.b, letterStoreName(l)
	if !b.KnowsStateStore(name) {
		if err := b.SyncCatalog(ctx); err != nil || !b.KnowsStateStore(name) {
			return nil, err
		}
	}
	store, err := ls.q.openStore(ctx, name)
	return &store, err
}

// stable calls f until the current store is the same before and after.
func (ls letterStore) stable(f func(rq.LetterStores) error) error {
	for before := ls.stores(); ; {
		if err := f(before); err != nil {
			return err
		}
		after := ls.stores()
		if after.Current == before.Current {
			return nil
		}
		before = after
	}
}

var errLetterStoreChanged = status.New(status.Unavailable, "the queue's dead letters are moving to another store")

// write calls f, possibly more than once, with the current store, which it creates if necessary. The writes of f are confirmed
// only while that store is the current one, so none passes a fence that the letterMover has raised.
func (ls letterStore) write(ctx context.Context, f func(statestore.Fenced) error) error {
	for {
		current := ls.stores().Current
		isCurrent := func() error {
			if ls.stores().Current != current {
				return errLetterStoreChanged
			}
			return nil
		}
		store, err := ls.q.openStore(ctx, letterStoreName(current))
		if err == nil {
			err = f(store.If(isCurrent))
		}
		if err == nil || isCurrent() == nil {
			return err
		}
	}
}

// stopLateWrites ensures that no failed write of a finished dead letter or redrive is applied later. A shard raises the fence where
// it retries, which covers only the current store.
func (ls letterStore) stopLateWrites(ctx context.Context) error {
	return ls.stable(func(in rq.LetterStores) error {
		for _, l := range append(slices.Clip(in.Former), in.Current) {
			store, err := ls.open(ctx, l)
			switch {
			case store == nil || err != nil:
			case l == in.Current:
				err = store.StopLateWrites(ctx)
			default:
				err = store.Raise(ctx)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// inEach returns the results of f for the stores that exist, with the current one last.
func inEach[R any](ctx context.Context, ls letterStore, f func(statestore.Fenced) (R, error)) (results []R, err error) {
	err = ls.stable(func(in rq.LetterStores) error {
		results = results[:0]
		for _, l := range append(slices.Clip(in.Former), in.Current) {
			// Opening a store ahead of its turn could miss one that the mover is about to create.
			store, err := ls.open(ctx, l)
			if store != nil && err == nil {
				var r R
				r, err = f(*store)
				results = append(results, r)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return results, err
}

// each calls f, possibly more than once, for the stores that exist, with the current one last.
func (ls letterStore) each(ctx context.Context, f func(statestore.Fenced) error) error {
	_, err := inEach(ctx, ls, func(s statestore.Fenced) (struct{}, error) { return struct{}{}, f(s) })
	return err
}

// Get is like statestore.Store.Get.
func (ls letterStore) Get(ctx context.Context, key []byte) (found kv.KeyValue, err error) {
	values, err := inEach(ctx, ls, func(s statestore.Fenced) (kv.KeyValue, error) { return s.Get(ctx, key) })
	for _, v := range values {
		if v.Found && err == nil {
			found = v
		}
	}
	return found, err
}

// Delete is like statestore.Fenced.Delete.
func (ls letterStore) Delete(ctx context.Context, keys ...[]byte) error {
	if len(keys) == 0 {
		return nil
	}
	return ls.each(ctx, func(s statestore.Fenced) error { return s.Delete(ctx, keys...) })
}

// Scan implements statestore.Scanner.
func (ls letterStore) Scan(ctx context.Context, prefix, after []byte, limit int) (kv.KeyPage, error) {
	pages, err := inEach(ctx, ls, func(s statestore.Fenced) (kv.KeyPage, error) { return s.Scan(ctx, prefix, after, limit) })
	return mergePages(pages, limit), err
}

// scanKeys is like Scan, but does not read the values.
func (ls letterStore) scanKeys(ctx context.Context, prefix, after []byte) (kv.KeyPage, error) {
	pages, err := inEach(ctx, ls, func(s statestore.Fenced) (kv.KeyPage, error) {
		page, err := s.ScanSizes(ctx, prefix, after, statestore.MaxPageKeys)
		page.Items = slices.DeleteFunc(page.Items, func(v kv.KeyValue) bool { return v.Expiry != 0 }) // only reservations expire
		return page, err
	})
	return mergePages(pages, statestore.MaxPageKeys), err
}

// mergePages combines pages that start at the same key. The result ends where the first of them does, or after limit keys. Of equal
// keys, the one from the last page remains.
func mergePages(pages []kv.KeyPage, limit int) (merged kv.KeyPage) {
	if len(pages) == 1 {
		return pages[0]
	}
	for _, page := range slices.Backward(pages) {
		merged.Items = append(merged.Items, page.Items...)
		if page.Next != nil && (merged.Next == nil || bytes.Compare(page.Next, merged.Next) < 0) {
			merged.Next = page.Next
		}
	}
	slices.SortStableFunc(merged.Items, func(a, b kv.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	merged.Items = slices.CompactFunc(merged.Items, func(a, b kv.KeyValue) bool { return bytes.Equal(a.Key, b.Key) })
	merged.Items = slices.DeleteFunc(merged.Items, func(v kv.KeyValue) bool { return merged.Next != nil && bytes.Compare(v.Key, merged.Next) > 0 })
	if len(merged.Items) > limit {
		merged.Items, merged.Next = merged.Items[:limit], merged.Items[limit-1].Key
	}
	return merged
}
