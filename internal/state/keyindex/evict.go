package keyindex

import (
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// evictionSample is about how many keys are sampled to choose the keys of an eviction pass.
const evictionSample = 1024

// eviction is the state of a pass that finds the least recently written keys.
//
// A version orders the writes of a range and survives compaction, so the index needs no list of keys by age. A pass
// estimates a version that separates the oldest keys from the rest, and then scans the table for them. The leader deletes
// those keys with ordinary tombstones, so all replicas agree on them.
type eviction struct {
	running bool
	next    []byte
	through Version
}

// BeginEviction starts a pass over about the given fraction of the live keys, unless the index has none or must be
// swept first.
func (x *Index) BeginEviction(fraction float64) {
	if x.unswept {
		return
	}
	var versions []Version
	for e := range x.table.Sample(evictionSample) {
		if e.Live(x.clock) {
			versions = append(versions, e.Version)
		}
	}
	if len(versions) > 0 {
		slices.SortFunc(versions, Version.Compare)
		x.eviction = eviction{running: true, through: versions[int(fraction*float64(len(versions)-1))]}
	}
}

// Evicting reports whether an eviction pass is in progress.
func (x *Index) Evicting() bool { return x.eviction.running }

// NextEvicted continues the pass for one leaf, and calls evict for each key to delete. The caller must append their
// tombstones before any other batch, or it could delete a newer value.
func (x *Index) NextEvicted(evict func(key []byte)) {
	p := &x.eviction
	p.next, p.running = x.table.Sweep(p.next, func(key []byte, e *Entry) bool {
		if e.Version.Compare(p.through) <= 0 && e.Live(x.clock) {
			if _, changed := x.tail.latest(key, keyspace.PositionOf(key)); !changed {
				evict(key)
			}
		}
		return true
	})
}

// HasKeysBefore reports whether a key may depend on a record of the given location's range that precedes it.
func (x *Index) HasKeysBefore(end Place) bool {
	return slices.ContainsFunc(x.extents, func(e Extent) bool { return e.Range == end.Range && e.Base < end.Offset && e.Keys > 0 })
}

// KeysBefore scans the leaf that starts at the key from, and calls evict for each live key that depends on a record of the
// given location's range that precedes it. It returns the start of the next leaf, if there is one. As with NextEvicted, the
// tombstones must be the next batch.
func (x *Index) KeysBefore(end Place, from []byte, evict func(key []byte)) (next []byte, more bool) {
	doomed := func(e *Entry) bool {
		if !e.Live(x.clock) {
			return false
		}
		at := x.PlaceOf(e)
		return at.Range == end.Range && at.Offset < end.Offset
	}
	return x.table.Sweep(from, func(key []byte, e *Entry) bool {
		if doomed(e) {
			if latest := x.Latest(key); doomed(&latest) { // an uncommitted write saves the key
				evict(key)
			}
		}
		return true
	})
}

// EvictionBytes returns the size of the log's batches that only evict keys. An ancestor's segments are counted by just one of
// its descendants, so that the results add up to the figure for the topic.
func (x *Index) EvictionBytes() (n uint64) {
	for i := range x.extents {
		if e := &x.extents[i]; !e.Gone && x.keyRange.Contains(e.KeyRange.First) {
			n += e.EvictionBytes
		}
	}
	return n
}

// IsEviction reports whether a record is the tombstone of an evicted key.
func IsEviction(v *batch.View) bool { return v.Kind == batch.Tombstone && hasEvictedHeader(v) }

func hasEvictedHeader(v *batch.View) bool {
	for name := range v.Headers() {
		if string(name) == record.EvictedHeader {
			return true
		}
	}
	return false
}

// forget removes the entry p of an evicted key. Unlike a purge it need not wait: it notes the version of the value,
// which is old, and not that of the tombstone, so it rarely makes UnchangedSince fail.
func (x *Index) forget(key []byte, p *Entry) {
	x.purge.noteRemoved(p.Version)
	x.put(p, Entry{})
	x.table.Delete(key, p)
}
