package directory

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// Leftovers holds the versions of the hosted values that a run of RemoveLeftovers has found unused.
type Leftovers map[leftover]string

type leftover struct {
	key   string
	store int
}

// RemoveLeftovers deletes garbage from the state stores that this broker leads: bases that no delta refers to, and
// hosted states that the directory does not point to. Moves, delayed writes and restores leave these behind.
//
// A hosted value is deleted only if two consecutive runs, an hour apart, find it unchanged, because a backup that
// copied the directory before a move still needs the value in the old store. The result holds the versions that this
// run found, by store and key. The caller passes it to the next run as earlier.
func (d *Directory) RemoveLeftovers(earlier Leftovers) (found Leftovers, err error) {
	found = Leftovers{}
	for number, name := range statestore.StateTopics() {
		if !d.b.KnowsStateStore(name) {
			continue
		}
		store, err := d.Store(d.env.Ctx, number)
		if err != nil {
			return earlier, err
		}
		if !store.Home(nil).IsZero() {
			continue
		}
		if err := RemoveUnusedBases(d.env.Ctx, store, nil); err != nil {
			return earlier, err
		}
		err = d.eachLeftover(d.env.Ctx, store, number, nil, func(key []byte, v *kv.KeyValue) error {
			if id := (leftover{string(key), number}); earlier[id] != v.Version {
				found[id] = v.Version
			} else if err := store.DeleteVersion(v.Key, v.Version); !errors.Is(err, statestore.ErrDeposed) {
				return err
			}
			return nil
		})
		if err != nil {
			return earlier, err
		}
	}
	return found, nil
}

// RemoveLeftoversNow is like RemoveLeftovers for an erasure. It covers all stores, but only the hosted states with a prefix, and does
// not wait for a second run.
func (d *Directory) RemoveLeftoversNow(ctx context.Context, prefix []byte) error {
	for number, name := range statestore.StateTopics() {
		if !d.b.KnowsStateStore(name) {
			continue
		}
		store, err := d.Store(ctx, number)
		if err == nil {
			err = d.eachLeftover(ctx, store, number, prefix, func(_ []byte, v *kv.KeyValue) error { return store.DeleteVersion(v.Key, v.Version) })
		}
		if err == nil {
			err = RemoveUnusedBases(ctx, store, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachLeftover calls f for the hosted values with a prefix in the numbered store that the directory does not point to.
func (d *Directory) eachLeftover(ctx context.Context, store *statestore.Store, number int, prefix []byte, f func(key []byte, v *kv.KeyValue) error) error {
	return store.Each(ctx, statestore.HostedKey(prefix), func(v *kv.KeyValue) error {
		key := v.Key[len(statestore.HostedKey(nil)):]
		hosted, err := parseStored(v)
		if err != nil {
			return err
		}
		entry, err := d.Read(ctx, 0, key)
		// If the pointer holds no state, the hosted value is the only copy and must be kept; see Follow.
		if err != nil || entry.Role == ownership.Pointer && entry.Store == number && (len(entry.State) == 0 || hosted.Continues(entry.Placement)) {
			return err
		}
		return f(key, v)
	})
}
