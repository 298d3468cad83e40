package authz

import (
	"iter"
	"maps"

	"github.com/zeebo/xxh3"
)

const entryShards = 128

// entryMap maps catalog names to entries. The zero value is empty. It is divided into shards, which a clone shares with the
// original until it writes to them, so that the snapshot after one change does not copy every entry.
type entryMap struct {
	shards [entryShards]map[string]*entry
	// owned marks the shards that are not shared.
	owned [entryShards]bool
	len   int
}

// clone returns a copy. m must not be modified afterwards.
func (m *entryMap) clone() entryMap { return entryMap{shards: m.shards, len: m.len} }

func shardOf(name string) uint64 { return xxh3.HashString(name) % entryShards }

// get returns the named entry, or nil.
func (m *entryMap) get(name string) *entry { return m.shards[shardOf(name)][name] }

// set stores an entry, or deletes it if e is nil.
func (m *entryMap) set(name string, e *entry) {
	i := shardOf(name)
	if !m.owned[i] {
		shard := make(map[string]*entry, len(m.shards[i])+1)
		maps.Copy(shard, m.shards[i])
		m.shards[i], m.owned[i] = shard, true
	}
	shard := m.shards[i]
	m.len -= len(shard)
	if e == nil {
		delete(shard, name)
	} else {
		shard[name] = e
	}
	m.len += len(shard)
}

// all iterates over the entries in no particular order.
func (m *entryMap) all() iter.Seq2[string, *entry] {
	return func(yield func(string, *entry) bool) {
		for i := range m.shards {
			for name, e := range m.shards[i] {
				if !yield(name, e) {
					return
				}
			}
		}
	}
}

// names iterates over the names in no particular order.
func (m *entryMap) names() iter.Seq[string] {
	return func(yield func(string) bool) {
		m.all()(func(name string, _ *entry) bool { return yield(name) })
	}
}
