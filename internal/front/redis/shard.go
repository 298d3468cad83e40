package redis

import (
	"bytes"
	"hash/maphash"
	"sync"
)

// shard has some of the lanes.
type shard struct {
	mu sync.Mutex
	// buckets are a hash table of so many lanes. A map would need a copy of each key.
	buckets []*lane
	count   int
}

// find gives the lane of a key, by whichever prefix it is named, if it has one. The caller has the lock.
func (s *shard) find(hash uint64, of *home) *lane {
	at := *s.bucket(hash)
	for at != nil && (at.hash != hash || at.running[0].strings != of.strings || !bytes.Equal(at.running[0].key, of.key)) {
		at = at.chained
	}
	return at
}

var laneSeed = maphash.MakeSeed()

func (l *lanes) shardOf(key []byte) (_ *shard, hash uint64) {
	hash = maphash.Bytes(laneSeed, key)
	return &l.shards[hash>>32%uint64(len(l.shards))], hash
}

func (s *shard) bucket(hash uint64) **lane {
	if s.buckets == nil {
		s.buckets = make([]*lane, 8)
	}
	return &s.buckets[hash&uint64(len(s.buckets)-1)]
}

func (s *shard) add(at *lane) {
	s.link(at)
	if s.count++; 2*s.count <= len(s.buckets) {
		return
	}
	old := s.buckets
	s.buckets = make([]*lane, 2*len(old))
	for _, next := range old {
		for next != nil {
			at, next = next, next.chained
			s.link(at)
		}
	}
}

func (s *shard) link(at *lane) {
	first := s.bucket(at.hash)
	at.chained, *first = *first, at
}

func (s *shard) remove(at *lane) {
	link := s.bucket(at.hash)
	for *link != at {
		link = &(*link).chained
	}
	*link = at.chained
	s.count--
}
