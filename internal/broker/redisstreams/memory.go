package redisstreams

import "time"

// queueOverhead estimates the memory of a Queue and its map entry, without the key and the stream's contents.
const queueOverhead = 760

// Streams of more than maxCheapStreamBytes are evicted only after evictionIdleTime, so that one whose replay is
// expensive is not evicted between two commands.
const (
	maxCheapStreamBytes = 64 << 10
	evictionIdleTime    = time.Second
	evictionInterval    = 100 * time.Millisecond
)

// fieldCacheLimit returns how many bytes of its newest entries one stream may currently keep in memory.
func (s *Store) fieldCacheLimit() int {
	if s.bytes.Load() > s.cfg.CacheBytes/2 {
		return int(s.cfg.CacheBytes / 256)
	}
	return int(s.cfg.CacheBytes / 4)
}

// account evicts entry fields that exceed the stream's cache limit, and updates the store's total memory use.
// Only the goroutine that runs the stream's operations may call it.
func (q *Queue) account() {
	q.state.EvictFields(q.store.fieldCacheLimit())
	size := queueOverhead + 2*int64(len(q.key)) + q.state.Size()
	q.store.bytes.Add(size - q.size)
	q.size = size
}

// release is called when a stream has no more queued operations or has lost its last blocked reader. It drops
// the cached state if the stream does not exist. If the cache is over its limit, it evicts unused streams until
// a quarter of the limit is free.
func (s *Store) release(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evictIf(q, func() bool { return !q.state.Exists })
	if s.bytes.Load() <= s.cfg.CacheBytes {
		return
	}
	now := time.Now()
	if now.Before(s.nextEviction) {
		return
	}
	for _, evictRecent := range []bool{false, true} {
		for _, q := range s.queues {
			s.evictIf(q, func() bool { return now.Sub(q.used) > evictionIdleTime || evictRecent && q.size <= maxCheapStreamBytes })
			if s.bytes.Load() <= s.cfg.CacheBytes/4*3 {
				return
			}
		}
	}
	s.nextEviction = now.Add(evictionInterval)
}

// evictIf drops a stream's cached state if it is not in use and the given predicate returns true. The caller
// must hold s.mu.
func (s *Store) evictIf(q *Queue, unwanted func() bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.running && len(q.readers) == 0 && unwanted() && s.queues[q.name()] == q {
		delete(s.queues, q.name())
		s.bytes.Add(-q.size)
	}
}

// CachedBytes returns the estimated memory of the loaded streams.
func (s *Store) CachedBytes() int64 { return s.bytes.Load() }
