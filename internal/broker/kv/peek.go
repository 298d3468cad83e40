package kv

import (
	"runtime"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// PeekResult is one lookup of Peek. The caller sets Key. The other fields are valid only if Known is set.
type PeekResult struct {
	Key          []byte
	Known, Found bool
	// Value is shared and must not be modified.
	Value   []byte
	Version keyindex.Version
	Expiry  ident.Timestamp
	// Head is the head of the range's index at the time of the lookup. No key has changed as long as the head
	// is the same.
	Head  keyindex.Version
	short cache.Short
}

// Peek looks up at most keyindex.PrefetchKeys keys of a cache in memory. It leaves Known unset for keys that
// would need the disk or another broker.
func (k *Store) Peek(topic string, list []PeekResult) {
	t, err := k.manager.Lookup(topic)
	if err != nil || t.Info().Type != catalog.Cache {
		return
	}
	var at [keyindex.PrefetchKeys]ident.Position
	var ranges [keyindex.PrefetchKeys]*topics.Range
	for i := range list {
		at[i] = keyspace.PositionOf(list[i].Key)
		ranges[i] = t.ActiveRange(at[i])
	}
	for first := range list {
		r := ranges[first]
		if r == nil {
			continue
		}
		same := make([]*PeekResult, 0, keyindex.PrefetchKeys)
		for i := first; i < len(list); i++ {
			if ranges[i] == r {
				same, ranges[i] = append(same, &list[i]), nil
			}
		}
		peekIndex(r, same)
	}
	var shorts []byte
	long, longAt := make([]*PeekResult, 0, keyindex.PrefetchKeys), at[:0]
	for i := range list {
		if p := &list[i]; p.short != 0 {
			shorts = p.short.Append(slices.Grow(shorts[len(shorts):], (cache.MaxShort+1)*(len(list)-i)))
			p.Value = slices.Clip(shorts)
		} else if p.Found {
			long, longAt = append(long, p), append(longAt, at[i])
		}
	}
	if len(long) > 0 {
		k.values.peek(t, long, longAt)
	}
}

// peek fills in the values of list from the cache, and clears Known on a miss. at holds the keys' positions.
func (c *valueCache) peek(t *topics.Topic, list []*PeekResult, at []ident.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prefetch(t, at)
	var v KeyValue
	for i, p := range list {
		p.Known = c.getLocked(valueIDOf(t, at[i], p.Version), &v) && p.Known
		p.Value, p.Expiry = v.Value, v.Expiry
	}
}

// peekIndex looks up keys of one range in its index, provided that this process holds the lease.
func peekIndex(r *topics.Range, list []*PeekResult) {
	part := lockLeased(r)
	if part == nil {
		return
	}
	defer part.Unlock()
	r.Keys().Prefetch(len(list), func(i int) []byte { return list[i].Key })
	head := r.Keys().Head()
	for _, p := range list {
		f := r.FindKey(p.Key, keyindex.Version{})
		p.Known, p.Found, p.Version, p.Head, p.short = !f.Tick, f.Found, f.Version, head, f.Short
	}
}

// lockLeased locks the range if this process holds its lease and has a key index, so that lookups are
// linearizable. Otherwise it returns nil without the lock.
func lockLeased(r *topics.Range) *replica.Driver {
	part := r.LocalReplica()
	if part == nil {
		return nil
	}
	part.Lock()
	if r.Keys() == nil || r.Ended() != nil || !part.Leased() {
		part.Unlock()
		return nil
	}
	return part
}

// prefetch loads the buckets and then the values of several keys into the CPU cache, so that their memory
// latencies overlap. The caller must hold c.mu.
func (c *valueCache) prefetch(t *topics.Topic, at []ident.Position) {
	if len(at) < 2 {
		return
	}
	var buckets [keyindex.PrefetchKeys]*bucket
	var slots [keyindex.PrefetchKeys]*slot
	var sum byte
	for i := range at {
		buckets[i], _ = c.bucket(valueIDOf(t, at[i], keyindex.Version{}))
	}
	for _, b := range buckets[:len(at)] {
		sum += byte(b[0].tag)
	}
	for i := range at {
		slots[i] = c.find(valueIDOf(t, at[i], keyindex.Version{}))
	}
	for _, s := range slots[:len(at)] {
		if s.chunk > c.dropped {
			b := c.chunks[s.chunk-c.dropped-1][s.offset:]
			sum += b[0] + b[valueHeaderBytes-1]
		}
	}
	runtime.KeepAlive(sum)
}
