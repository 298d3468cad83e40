package storage

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// cachedBatch is a batch in the tail cache, with its offset range.
type cachedBatch struct {
	base, end ident.Offset
	batch     []byte
}

// run is a group of consecutive batches of one segment in the tail cache, which are evicted together. Batches
// are grouped because a single slice of all small batches would take milliseconds to copy each time it grew.
type run struct {
	seg     *Segment
	batches []cachedBatch // nil once these batches have left the cache
	bytes   int64
	// first is the initial memory of batches. Where many segments are written in turn, most runs have one batch.
	first [1]cachedBatch
}

// runBytes is the maximum size of a group of cached batches that are evicted together. A single batch may be
// larger.
const runBytes = 32 << 10

// runs is a FIFO queue of groups of cached batches, oldest first.
type runs []*run

func (l *runs) shift() *run {
	oldest := (*l)[0]
	(*l)[0], *l = nil, (*l)[1:]
	return oldest
}

// segmentTail is one segment's part of the tail cache. Changing it or its batches takes both tailCache.mu and mu, in that
// order. Readers take only mu, so that readers of different segments share no lock.
type segmentTail struct {
	mu   sync.RWMutex
	runs runs
}

// tailExpiryInterval is how often old batches are evicted from the tail cache.
const tailExpiryInterval = 2 * time.Second

// tailCache caches the newest batches of all segments within one size limit. It evicts the oldest batches
// first, regardless of segment. Readers at the tail are only milliseconds behind, so batches also expire after
// one to two times tailExpiryInterval, and an idle store holds none.
type tailCache struct {
	limit int64

	mu    sync.Mutex
	bytes int64
	all   runs
	// old is the number of batch groups, at the front of the eviction queue, that were already cached when the
	// expiry timer last fired. They are evicted when it fires again.
	old int
	// expiry is the timer that evicts old batches. It is nil while the cache is empty.
	expiry *time.Timer
}

// add caches the next batches of g.
func (t *tailCache) add(g *Segment, batches ...cachedBatch) {
	if len(batches) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	g.cache.mu.Lock()
	for _, c := range batches {
		size := int64(len(c.batch))
		r := t.runFor(g, size)
		r.batches, r.bytes = append(r.batches, c), r.bytes+size
		t.bytes += size
	}
	g.cache.mu.Unlock()
	for t.bytes > t.limit {
		t.evictOldest()
	}
	if t.expiry == nil {
		t.expiry = time.AfterFunc(tailExpiryInterval, t.expire)
	}
}

func (t *tailCache) evictOldest() {
	oldest := t.all.shift()
	t.old = max(t.old-1, 0)
	if t.bytes -= oldest.bytes; oldest.batches != nil {
		c := &oldest.seg.cache
		c.mu.Lock()
		c.runs.shift()
		c.mu.Unlock()
	}
}

// expire evicts the batches that were already cached at its previous call.
func (t *tailCache) expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.old > 0 {
		t.evictOldest()
	}
	if t.old = len(t.all); t.old > 0 {
		t.expiry.Reset(tailExpiryInterval)
	} else {
		t.all, t.expiry = nil, nil
	}
}

// TailBytes returns the size of the batches in the tail cache.
func (s *Store) TailBytes() int64 {
	s.tail.mu.Lock()
	defer s.tail.mu.Unlock()
	return s.tail.bytes
}

// runFor returns the group of cached batches to which segment g's next batch of the given size is added,
// starting a new group if necessary.
func (t *tailCache) runFor(g *Segment, size int64) *run {
	var room int
	if n := len(g.cache.runs); n > 0 && len(t.all) > t.old && g.cache.runs[n-1] == t.all[len(t.all)-1] {
		last := g.cache.runs[n-1]
		if last.bytes+size <= min(runBytes, t.limit/8) {
			return last
		}
		room = min(len(last.batches), runBytes/int(size)) // size the new group for about as many batches as the previous one
	}
	r := &run{seg: g}
	r.batches = slices.Grow(r.first[:0], room)
	g.cache.runs, t.all = append(g.cache.runs, r), append(t.all, r)
	return r
}

// drop removes the batches of g from the cache.
func (t *tailCache) drop(g *Segment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	g.cache.mu.Lock()
	defer g.cache.mu.Unlock()
	for _, r := range g.cache.runs {
		r.batches, r.first[0] = nil, cachedBatch{}
	}
	g.cache.runs = nil
}

// get returns a segment's cached batches between the two given offsets, starting with the batch that contains
// the lower one. It returns at least one batch and then as many as the limit allows, or nil on a cache miss.
func (t *segmentTail) get(from, end ident.Offset, limit Limit) (out [][]byte) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	first := sort.Search(len(t.runs), func(i int) bool { return t.runs[i].batches[0].base > from }) - 1
	if first < 0 {
		return nil
	}
	stop, bytes := from+ident.Offset(limit.Records), 0
	for _, r := range t.runs[first:] {
		skip := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].end > from })
		for _, c := range r.batches[skip:] {
			if bytes += len(c.batch); c.end > end || len(out) > 0 && (bytes > limit.Bytes || c.base >= stop) {
				return out
			}
			out = append(out, c.batch)
		}
	}
	return out
}
