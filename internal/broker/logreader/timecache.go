package logreader

import (
	"container/list"
	"context"
	"sort"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// maxTimeReads limits a broker's concurrent reads of record times, and so their memory. Reads from the bucket have a
	// second such limit, so that its outage does not hold up the others.
	maxTimeReads = 4
	// timeEntryBytes and timeBlockBytes are the memory of a timeEntry, with its list element and map slot, and of a block.
	timeEntryBytes, timeBlockBytes = 192, 16
)

// timeCache remembers the highest record time in each MiB that seeks have read. Committed records never change, so nothing is
// invalidated. At the size limit, the least recently used entry is dropped. It is safe for concurrent use.
type timeCache struct {
	limit                     int64
	replicaReads, bucketReads *semaphore.Weighted

	mu      sync.Mutex
	entries map[timeKey]*list.Element
	// recent holds the entries, the most recently used first.
	recent list.List
	bytes  int64
}

// timeKey identifies a segment without a summary, or one block of a summary, by its first offset.
type timeKey struct {
	segment ident.SegmentID
	base    ident.Offset
}

// timeEntry holds consecutive blocks, from the offset start on.
type timeEntry struct {
	key    timeKey
	start  ident.Offset
	blocks []catalog.TimeBlock
	// lastBytes is the stored size of the last block, which grows with an open segment.
	lastBytes int
}

func (e *timeEntry) size() int64 { return timeEntryBytes + timeBlockBytes*int64(cap(e.blocks)) }

func (e *timeEntry) end() ident.Offset { return e.blocks[len(e.blocks)-1].End }

func newTimeCache(limit int64) *timeCache {
	return &timeCache{
		limit: limit, entries: map[timeKey]*list.Element{},
		replicaReads: semaphore.NewWeighted(maxTimeReads), bucketReads: semaphore.NewWeighted(maxTimeReads),
	}
}

// acquireRead waits until another read may start. It fails if ctx is done.
func (c *timeCache) acquireRead(ctx context.Context, fromBucket bool) (release func(), err error) {
	reads := c.replicaReads
	if fromBucket {
		reads = c.bucketReads
	}
	if reads.Acquire(ctx, 1) != nil {
		return nil, context.Cause(ctx)
	}
	return func() { reads.Release(1) }, nil
}

// find returns the block that contains an offset, if it is cached.
func (c *timeCache) find(key timeKey, at ident.Offset) (catalog.TimeBlock, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	element := c.entries[key]
	if element == nil {
		return catalog.TimeBlock{}, false
	}
	c.recent.MoveToFront(element)
	e := element.Value.(*timeEntry)
	if at < e.start || at >= e.end() {
		return catalog.TimeBlock{}, false
	}
	return e.blocks[sort.Search(len(e.blocks), func(i int) bool { return e.blocks[i].End > at })], true
}

// add stores a block that starts at the offset from and has the given stored size, unless a concurrent seek was faster.
func (c *timeCache) add(key timeKey, from ident.Offset, b catalog.TimeBlock, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	element := c.entries[key]
	if element != nil && from > element.Value.(*timeEntry).end() { // a trim has passed the entry
		c.remove(element)
		element = nil
	}
	if element == nil {
		e := &timeEntry{key: key, start: from, blocks: []catalog.TimeBlock{b}, lastBytes: bytes}
		c.entries[key], c.bytes = c.recent.PushFront(e), c.bytes+e.size()
	} else if e := element.Value.(*timeEntry); from == e.end() {
		c.bytes -= e.size()
		if last := &e.blocks[len(e.blocks)-1]; e.lastBytes+bytes <= timeReadBytes {
			last.End, last.Highest, e.lastBytes = b.End, max(last.Highest, b.Highest), e.lastBytes+bytes
		} else {
			e.blocks, e.lastBytes = append(e.blocks, b), bytes
		}
		c.bytes += e.size()
	}
	for c.bytes > c.limit && c.recent.Len() > 1 {
		c.remove(c.recent.Back())
	}
}

func (c *timeCache) remove(element *list.Element) {
	e := c.recent.Remove(element).(*timeEntry)
	delete(c.entries, e.key)
	c.bytes -= e.size()
}

func (c *timeCache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
