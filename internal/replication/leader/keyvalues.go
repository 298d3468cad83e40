package leader

import (
	"bytes"
	"slices"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Values is the broker's in-memory cache of the committed values of keys. Its methods must not block.
type Values interface {
	// Get looks up the version of the key that v.Version names. If that version is cached, Get stores its value
	// in v and returns true.
	Get(key []byte, v *cache.Value) bool
	// Put adds a copy of a key's value to the cache.
	Put(key []byte, v *cache.Value)
}

// Load is a request to read from disk a committed record that a key operation needs. The code that drives the
// Leader reads the record and sets Value, or leaves Value zero if the record is no longer in the log.
type Load struct {
	Key     []byte
	Version keyindex.Version
	Place   keyindex.Place
	Value   cache.Value
}

// maxLoadBytes limits the total size of the values that are read from disk at once for one append. The last
// value may exceed it.
const maxLoadBytes = 4 << 20

// loaded returns the record that the driver has loaded for a key's version, or nil.
func (a *Append) loaded(key []byte, version keyindex.Version) *Load {
	for i := range a.Loads {
		if l := &a.Loads[i]; l.Version == version && bytes.Equal(l.Key, key) {
			return l
		}
	}
	return nil
}

// findValue fills in the value of a key whose version is in v, without reading from disk. It tries the index,
// the value cache, the records already loaded for the append, and the uncommitted batches. It reports whether
// it found the value.
func (r *Leader) findValue(a *Append, key []byte, item *cache.Item, v *cache.Value) bool {
	switch {
	case item.Short != 0:
		v.Bytes = item.Short.Append(nil)
		return true
	case r.cfg.Values != nil && r.cfg.Values.Get(key, v):
		return true
	}
	if l := a.loaded(key, v.Version); l != nil && l.Value.Found {
		*v = l.Value
		return true
	}
	if item.Place.Range != r.cfg.Range {
		return false
	}
	for _, p := range slices.Backward(r.pending) {
		if p.token == 0 || p.base > item.Place.Offset {
			continue
		}
		var in batch.Reader
		if in.Reset(p.batch) != nil {
			return false
		}
		if in.Skip(int(item.Place.Offset - p.base)); !in.Next() {
			return false
		}
		v.Bytes, v.Expiry, v.Written = bytes.Clone(in.Record().Value), in.Record().Expiry, in.Record().AppendTime
		return true
	}
	return false
}

// committedValues filters the given values in place, keeping those that are still their key's latest committed
// version. Uncommitted ones cannot be reused: after a rollback, another value may get the same version.
func (r *Leader) committedValues(read []Load) []Load {
	return slices.DeleteFunc(read, func(l Load) bool {
		return r.keys == nil || r.keys.Find(l.Key, keyindex.Version{}, 0).Version != l.Version
	})
}

// missingValues lists the records that the append's operations need and that are not in memory.
func (r *Leader) missingValues(a *Append) (loads []Load) {
	size := 0
	for i := 0; i < len(a.Ops) && size < maxLoadBytes; i++ {
		w := &a.Ops[i]
		now := r.keys.Cache.Evaluate(w.Key, cache.Condition{}, 0)
		v := cache.Value{Version: now.Current}
		if now.Size == 0 || !w.needsValue() || slices.ContainsFunc(loads, func(l Load) bool { return l.Version == v.Version }) {
			continue
		}
		if !r.findValue(a, w.Key, &cache.Item{Place: now.Place, Short: now.Short}, &v) {
			loads, size = append(loads, Load{Key: w.Key, Version: now.Current, Place: now.Place}), size+now.Size
		}
	}
	return loads
}

// cacheValues adds the values of a committed batch to the driver's cache, because they are often used next.
// Uncommitted values are never cached: after a rollback, another value may get the same version.
func (r *Leader) cacheValues(b []byte) {
	in := &r.keys.reader
	if r.cfg.Values == nil || in.Reset(b) != nil {
		return
	}
	v := &r.keys.scratch.cached
	for in.Next() {
		if rec := in.Record(); rec.Kind == batch.Value && rec.Key != nil {
			*v = cache.Value{Found: true, Version: keyindex.VersionOf(in.Header(), rec), Bytes: rec.Value, Expiry: rec.Expiry, Written: rec.AppendTime}
			r.cfg.Values.Put(rec.Key, v)
		}
	}
	v.Bytes = nil
}
