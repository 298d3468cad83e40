package coordinator

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/status"
)

// An ack or a commit changes a few bytes of a state that may have a megabyte. A large state is therefore stored as a
// base, which has a key of its own and never changes, and its difference from that base, which replaces the state
// under the usual key. Each write is still one compare-and-set, and needs no earlier write except the base.
//
// The differences grow with each write, so a new base is stored once they add up to the state's size. For a state of
// S bytes of which each write changes c, a write then costs about sqrt(2*S*c) bytes on average.

const (
	defaultMinBaseBytes = 8 << 10
	// A base costs an additional sync. If it is outdated after fewer than minBaseWrites writes, the state changes too
	// fast to gain from one, and the next wholeWrites writes store it whole.
	minBaseWrites = 8
	wholeWrites   = 256
)

// deltaWriter is the state of a session's current base. Only the goroutine that writes the state uses it.
type deltaWriter struct {
	base *statestore.Base
	// id identifies the base, and stored the one that the last durable value refers to. Either is 0 for none.
	id, stored uint64
	// writes and bytes count the differences from the base that were written, and their sizes.
	writes, bytes int
	// skip is the number of further writes that store the whole state.
	skip int
}

// shrink turns v into a difference from a base if that is worthwhile, and stores a new base first if necessary.
// version is the version that the write of v will replace. The caller must not hold h.mu.
func (h *ownedState) shrink(v *statestore.Value, version string, last bool) {
	d, state := &h.delta, v.State
	if d.skip--; d.skip >= 0 || last || len(state) < h.c.cfg.MinBaseBytes || h.c.b.Level() < spreadLevel {
		d.base = nil
		return
	}
	if d.base != nil {
		delta := d.base.AppendDelta(nil, state)
		if d.writes, d.bytes = d.writes+1, d.bytes+len(delta); d.bytes <= len(state) {
			v.Base, v.State = d.id, delta
			return
		}
		if d.base = nil; d.writes < minBaseWrites {
			d.skip = wholeWrites
			return
		}
	}
	id := randomSerial() | 1
	stored := append(append(binary.AppendUvarint(nil, uint64(len(version))), version...), state...)
	if _, err := h.store.Put(h.c.ctx, statestore.BaseKey(h.storeKey, id), stored, ""); err != nil {
		return // the write of the whole state reports the error, if it has the same cause
	}
	*d = deltaWriter{base: statestore.NewBase(state), id: id, stored: d.stored}
	v.Base, v.State = id, d.base.AppendDelta(nil, state)
}

// releaseBase is called when a value that refers to the given base, or to none, is durable. It deletes the base of
// the previous value in the background.
func (h *ownedState) releaseBase(current uint64) {
	if previous := h.delta.stored; previous != 0 && previous != current {
		gone := kv.Change{Key: statestore.BaseKey(h.storeKey, previous)}
		h.c.tasks.Go(func() { _ = h.store.Write(gone) }) // after a failure, removeUnusedBases deletes it
	}
	h.delta.stored = current
}

// parseBase returns the state in a stored base, and the version of the state's key that the base's writer was about
// to replace.
func parseBase(stored []byte) (state []byte, version string) {
	in := varint.Scanner{Rest: stored}
	version = string(in.Take(in.Uvarint()))
	return in.Rest, version
}

// resolveValue decodes a value that was read from a key of the store, and rebuilds the whole state if the value holds
// a difference. If its base has been replaced in the meantime, it reads the key again.
func resolveValue(ctx context.Context, store *statestore.Store, key []byte, raw kv.KeyValue) (storedValue, error) {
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
		if raw.Version == v.version {
			return v, status.New(status.DataCorrupt, "the stored base state of a group or queue is missing")
		}
	}
}

// removeUnusedBases deletes the bases of the states whose keys have the given prefix, unless the state refers to them
// or still can. A writer that has stored a base can refer to it only while the state's key has the version that the
// base names.
func removeUnusedBases(ctx context.Context, store *statestore.Store, prefix []byte) error {
	return scanStore(ctx, store, statestore.BasePrefix(prefix), func(base *kv.KeyValue) error {
		key, id := statestore.SplitBaseKey(base.Key)
		raw, err := store.Get(ctx, key)
		if err != nil {
			return err
		}
		_, replaces := parseBase(base.Value)
		if v, err := parseStored(&raw); err != nil || v.Base == id || v.version == replaces {
			return err
		}
		return store.Write(kv.Change{Key: base.Key})
	})
}

// removeBasesOf deletes the bases of deleted states, given their keys in a store. After a failure, removeLeftovers
// deletes them.
func (c *Coordinator) removeBasesOf(ctx context.Context, number int, keys ...[]byte) {
	store, err := c.partStore(ctx, number)
	for i := 0; err == nil && i < len(keys); i++ {
		err = removeUnusedBases(ctx, store, keys[i])
	}
}
