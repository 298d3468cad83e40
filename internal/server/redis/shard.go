package redis

import (
	"bytes"
	"hash/maphash"
	"sync"
)

// shard is one lock stripe of the table of active key queues.
type shard struct {
	mu sync.Mutex
	// buckets is a chained hash table that holds count queues. A Go map would require copying each key.
	buckets []*keyQueue
	count   int
}

// find returns the queue of a key, or nil. It compares locations, so prefixes that map to the same topic share
// a queue. The caller must hold s.mu.
func (s *shard) find(hash uint64, of *keyLocation) *keyQueue {
	at := *s.bucket(hash)
	for at != nil && (at.hash != hash || at.running[0].strings != of.strings || !bytes.Equal(at.running[0].key, of.key)) {
		at = at.chained
	}
	return at
}

var shardSeed = maphash.MakeSeed()

func (l *keyQueues) shardOf(key []byte) (_ *shard, hash uint64) {
	hash = maphash.Bytes(shardSeed, key)
	return &l.shards[hash>>32%uint64(len(l.shards))], hash
}

func (s *shard) bucket(hash uint64) **keyQueue {
	if s.buckets == nil {
		s.buckets = make([]*keyQueue, 8)
	}
	return &s.buckets[hash&uint64(len(s.buckets)-1)]
}

func (s *shard) add(at *keyQueue) {
	s.link(at)
	if s.count++; 2*s.count <= len(s.buckets) {
		return
	}
	old := s.buckets
	s.buckets = make([]*keyQueue, 2*len(old))
	for _, next := range old {
		for next != nil {
			at, next = next, next.chained
			s.link(at)
		}
	}
}

func (s *shard) link(at *keyQueue) {
	first := s.bucket(at.hash)
	at.chained, *first = *first, at
}

func (s *shard) remove(at *keyQueue) {
	link := s.bucket(at.hash)
	for *link != at {
		link = &(*link).chained
	}
	*link = at.chained
	s.count--
}
