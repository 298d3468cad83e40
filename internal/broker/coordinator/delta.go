package coordinator

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/status"
)

// An ack or a commit changes only a few bytes of a group's or queue's state, which can be a megabyte in size. A large
// state is therefore stored in two parts: an immutable snapshot under a key of its own (the base), and a delta from
// that base under the state's usual key. Each write is still one compare-and-set, and depends on no earlier write
// except that of the base.
//
// The deltas grow with each write, so a new base is stored once their sizes add up to the size of the state. If the
// state has S bytes and each write changes c of them, a write then costs about sqrt(2*S*c) bytes on average.

const (
	defaultMinBaseBytes = 8 << 10
	// Storing a base costs an additional sync. If a base must be replaced after fewer than minBaseWrites writes, the
	// state changes too fast for deltas to pay off, and the next wholeWrites writes store it in full.
	minBaseWrites = 8
	wholeWrites   = 256
)

// deltaWriter tracks the base, the stored snapshot against which a session encodes its state as deltas. Only the
// goroutine that writes the state uses it.
type deltaWriter struct {
	base *statestore.Base
	// id is the ID of the current base. stored is the ID of the base that the last durable value refers to. Zero means
	// no base.
	id, stored uint64
	// writes and bytes are the number and total size of the deltas written against the current base.
	writes, bytes int
	// skip is the number of further writes that store the whole state.
	skip int
}

// shrink replaces the state in v with a delta from a base if that is worthwhile, and stores a new base first if
// necessary. version is the version of the state's key that v will overwrite. The session's last write always stores
// the full state. The caller must not hold h.mu.
func (h *ownedState) shrink(v *statestore.Value, version string, last bool) {
	d, state := &h.delta, v.State
	if d.skip--; d.skip >= 0 || last || len(state) < h.c.cfg.MinBaseBytes || !h.c.b.Level().Has(feature.SpreadReaders) {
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

// releaseBase deletes the previous base in the background once it is no longer referenced. It is called after each
// durable write of the state, with the ID of the base that the new value refers to, or 0.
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

// resolveValue decodes a value that was read from a state store. If the value holds a delta, resolveValue fetches the
// base and rebuilds the full state. If a concurrent writer has deleted that base, it reads the key again.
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

// removeUnusedBases deletes the unreferenced bases of the states whose keys have the given prefix. It keeps a base
// whose first delta may still be in flight: that write can succeed as long as the state's key has the version recorded
// in the base.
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
