package directory

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// EncodeBase returns the stored form of a base: a snapshot of a state, to which later values refer with a delta. version
// is the version of the state's key that the first such value will replace.
func EncodeBase(state []byte, version string) []byte {
	return append(append(binary.AppendUvarint(nil, uint64(len(version))), version...), state...)
}

// parseBase returns the state in a stored base, and the version of the state's key that the base's writer was about
// to replace.
func parseBase(stored []byte) (state []byte, version string) {
	in := varint.Scanner{Rest: stored}
	version = string(in.Take(in.Uvarint()))
	return in.Rest, version
}

// resolveValue decodes a value that was read from a state store. If the value holds a delta, resolveValue fetches the
// base and rebuilds the full state. If a concurrent writer has deleted that base, it reads the key again.
func resolveValue(ctx context.Context, store *statestore.Store, key []byte, raw kv.KeyValue) (ownership.Stored, error) {
	for {
		v, err := parseStored(&raw)
		if err != nil || v.Base == 0 {
			return v, err
		}
		base, err := store.Get(ctx, statestore.BaseKey(key, v.Base))
		if err != nil {
			return v, err
		}
		if base.Found {
			state, _ := parseBase(base.Value)
			v.State, err = statestore.ApplyDelta(state, v.State)
			return v, err
		}
		if raw, err = store.Get(ctx, key); err != nil {
			return v, err
		}
		if raw.Version == v.Version {
			return v, status.New(status.DataCorrupt, "the stored base state of a group or queue is missing")
		}
	}
}

// RemoveUnusedBases deletes the unreferenced bases of the states whose keys have the given prefix. It keeps a base
// whose first delta may still be in flight: that write can succeed as long as the state's key has the version recorded
// in the base.
func RemoveUnusedBases(ctx context.Context, store *statestore.Store, prefix []byte) error {
	return store.Each(ctx, statestore.BasePrefix(prefix), func(base *kv.KeyValue) error {
		key, id := statestore.SplitBaseKey(base.Key)
		raw, err := store.Get(ctx, key)
		if err != nil {
			return err
		}
		_, replaces := parseBase(base.Value)
		if v, err := parseStored(&raw); err != nil || v.Base == id || v.Version == replaces {
			return err
		}
		return store.Write(kv.Change{Key: base.Key})
	})
}

// RemoveBases deletes the bases of deleted states, given their keys in a store. After a failure, RemoveLeftovers
// deletes them.
func (d *Directory) RemoveBases(ctx context.Context, number int, keys ...[]byte) {
	store, err := d.Store(ctx, number)
	for i := 0; err == nil && i < len(keys); i++ {
		err = RemoveUnusedBases(ctx, store, keys[i])
	}
}
