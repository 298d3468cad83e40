package kv

import (
	"runtime"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/state/keyindex"
)

const (
	// minShardBytes lets a shard cache the largest value.
	minShardBytes = 16 << 20
	maxShards     = 64
	// minReclaimBytes is the size of the overwritten values, in all shards, that are not worth reclaiming.
	minReclaimBytes = 4 << 20
)

// valueShards divides the cache of values by key, so that the writes of different ranges rarely wait for each other, and
// one range can still use all of it.
type valueShards []valueCache

// newValueShards returns a cache of limit bytes, which holds no value larger than an eighth of that. Each shard
// spreads the writes over more CPU cache lines, so there is at most one for two cores.
func newValueShards(limit int64, cores int) valueShards {
	n := max(min(limit/minShardBytes, int64(cores/2), maxShards), 1)
	shards := make(valueShards, n)
	for i := range shards {
		shards[i].limit, shards[i].maxEntryBytes, shards[i].reclaimBytes = limit/n, min(limit/8, limit/n/2), minReclaimBytes/n
	}
	return shards
}

// of returns the shard of a key. It uses other bits of the hash than the shard's table does.
func (s valueShards) of(id valueID) *valueCache { return &s[int(uint16(id.hash()))*len(s)>>16] }

func (s valueShards) bytes() (total int64) {
	for i := range s {
		s[i].mu.Lock()
		total += s[i].bytes
		s[i].mu.Unlock()
	}
	return total
}

// prefetch loads the buckets and then the entries of up to keyindex.PrefetchKeys keys into the CPU cache, so that
// their memory latencies overlap.
func (s valueShards) prefetch(t *topics.Topic, keys []Lookup) {
	var places [keyindex.PrefetchKeys]struct {
		directory *directory
		bucket    *bucket
		tag       uint16
		entries   []byte
	}
	var sum byte
	n := 0
	for i := range keys[:min(len(keys), len(places))] {
		id := valueIDOf(t, keyspace.PositionOf(keys[i].Key), keyindex.Version{})
		if p, d := &places[n], s.of(id).published.Load(); d != nil {
			p.bucket, p.tag = d.bucket(id)
			p.directory, n = d, n+1
		}
	}
	for i := range n {
		sum += byte(places[i].bucket[0].load().tag)
	}
	for i := range n {
		p := &places[i]
		p.entries = p.directory.entriesAt(p.bucket.find(p.tag).load())
	}
	// Only the bytes of the entry itself may be read, because a writer may be appending after it.
	// Entries are not aligned, so even a header usually spans two cache lines.
	for i := range n {
		if entry := places[i].entries; entry != nil {
			sum += entry[0] + entry[valueHeaderBytes-1]
		}
	}
	const prefetchBytes = 320
	for i := range n {
		if places[i].entries == nil {
			continue
		}
		_, entry := entryAt(places[i].entries)
		for at := min(len(entry), prefetchBytes) - 1; at >= valueHeaderBytes; at -= cacheLine {
			sum += entry[at]
		}
	}
	runtime.KeepAlive(sum)
}
