package tier

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/segobject"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
)

const (
	// maxRequestBytes is the maximum size of a read-ahead request. maxAheadRequests limits how far the cache reads
	// ahead of a sequential reader, counted in such requests.
	maxRequestBytes  = 8 << 20
	maxAheadRequests = 6
	// aheadFactor is how many bytes are read ahead for each byte that was read sequentially, up to maxAheadRequests
	// requests.
	aheadFactor = 16
	// maxAheadObjects limits how many of the following segments are read ahead.
	maxAheadObjects = 8
	// smallObjectBytes is the size up to which an object is fetched whole, together with its index.
	smallObjectBytes = 1 << 20
	// readTimeout is how long a reader waits for the bucket. The request continues, so a retry may find its result.
	readTimeout = 10 * time.Second
	// briefTimeout replaces readTimeout for a reader that can do without the result.
	briefTimeout = time.Second
	// streamTimeout is how long a sequential reader keeps its part of the cache after its last read.
	streamTimeout = 10 * time.Second
)

var (
	errReadTimeout  = errors.New("the bucket did not respond within " + readTimeout.String())
	errBriefTimeout = errors.New("the bucket did not respond within " + briefTimeout.String())
)

// cache holds the indexes and blocks of objects, and fetches the missing ones. Readers of the same bytes share one
// request, and every block is verified before a reader sees it.
//
// The cache keeps no state per reader. A block counts as read sequentially if the block before it is cached, and
// each request remembers how many sequential bytes preceded it. The distance that is read ahead grows with that
// number, so a lookup costs one small request and a replay soon has several large ones in flight.
type cache struct {
	bucket objstore.Bucket
	limit  int64
	ctx    context.Context
	spawn  func(func()) bool

	mu      sync.Mutex
	objects map[catalog.ObjectID]*object
	// recent lists the completed fetches, most recently used first.
	recent list.List
	// bytes is the size of all fetches, and inFlight of those that have not completed.
	bytes, inFlight int64
	// completed is closed and replaced whenever a fetch completes.
	completed chan struct{}
	// streams has the time of the last sequential read of each object that is being read that way.
	streams map[catalog.ObjectID]time.Time
	// failing is true if a wait has timed out since the last successful fetch. Brief waits then end
	// at once, so that measuring many readers does not take briefTimeout for each.
	failing bool
}

// source identifies an object in the bucket and the segment that it must contain.
type source struct {
	catalog.Object
	segment segobject.Segment
}

// object holds the cached index and blocks of one object in the bucket.
type object struct {
	source
	// trailer is the fetch of the index. Evicting it evicts all blocks.
	trailer *fetch
	// index is nil until the trailer has arrived. blocks then has the fetch that covers each block, or nil.
	index  *segobject.Index
	blocks []*fetch
	// ahead is the read-ahead that is waiting for the index.
	ahead readAhead
}

// fetch is one ranged read from the bucket, which is in flight until done is closed. The fields below done are
// immutable afterwards.
type fetch struct {
	object *object
	size   int64
	// from and to delimit the blocks that the request covers, and run is the number of bytes that were read
	// sequentially before them.
	from, to int
	run      int64
	element  *list.Element

	done chan struct{}
	err  error
	// batches has the batches of each block. It ends before the first damaged block, whose error is err.
	batches [][][]byte
}

// readAhead is a number of bytes to fetch in advance, for a reader that has read run bytes sequentially.
type readAhead struct{ bytes, run int64 }

func newCache(ctx context.Context, bucket objstore.Bucket, limit int64, spawn func(func()) bool) *cache {
	return &cache{
		bucket: bucket, limit: limit, ctx: ctx, spawn: spawn, completed: make(chan struct{}),
		objects: map[catalog.ObjectID]*object{}, streams: map[catalog.ObjectID]time.Time{},
	}
}

func (c *cache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// await calls find with the lock held, and waits for the fetch that it returns. If that is nil, because the cache
// is full of requests in flight, it calls find again when one has completed. brief selects the shorter timeout.
func (c *cache) await(brief bool, find func() *fetch) (*fetch, error) {
	var timeout <-chan time.Time
	limit, errTimeout := readTimeout, errReadTimeout
	if brief {
		limit, errTimeout = briefTimeout, errBriefTimeout
	}
	for {
		c.mu.Lock()
		f, wait, failing := find(), c.completed, c.failing
		if f != nil && f.element != nil {
			c.recent.MoveToFront(f.element)
			c.touch(f.object.trailer)
			c.mu.Unlock()
			return f, nil
		}
		c.mu.Unlock()
		if brief && failing {
			return nil, errTimeout
		}
		if f != nil {
			wait = f.done
		}
		if timeout == nil {
			timeout = time.After(limit)
		}
		select {
		case <-wait:
			if f != nil {
				return f, nil
			}
		case <-timeout:
			c.mu.Lock()
			c.failing = true
			c.mu.Unlock()
			return nil, errTimeout
		case <-c.ctx.Done():
			return nil, c.ctx.Err()
		}
	}
}

func (c *cache) touch(f *fetch) {
	if f.element != nil {
		c.recent.MoveToFront(f.element)
	}
}

// open returns an object with its index.
func (c *cache) open(s source, brief bool) (*object, error) {
	f, err := c.await(brief, func() *fetch { return c.fetchTrailer(s) })
	if err != nil {
		return nil, err
	}
	if f.object.index == nil {
		return nil, f.err
	}
	return f.object, nil
}

// block returns the batches of block i. A non-nil following enables read-ahead, and lists the objects that the caller
// will read after o.
func (c *cache) block(o *object, i int, following []source, brief bool) ([][]byte, error) {
	f, err := c.await(brief, func() *fetch {
		if following != nil {
			c.readAhead(o, i, following)
		}
		if o.blocks[i] == nil {
			return c.fetchBlocks(o, i, 0, 0)
		}
		return o.blocks[i]
	})
	if err != nil {
		return nil, err
	}
	if i-f.from >= len(f.batches) {
		return nil, f.err
	}
	return f.batches[i-f.from], nil
}

// ready reports whether the batch at an offset is cached. If not, it starts to fetch it.
func (c *cache) ready(s source, at ident.Offset, following []source) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.fetchTrailer(s)
	if f == nil {
		return false
	}
	o := f.object
	if o.index == nil {
		// The reader comes from the previous segment, so fetch the first blocks as soon as the index arrives.
		if at == s.segment.From.Offset && o.ahead.bytes == 0 {
			o.ahead, f.run = readAhead{bytes: 1, run: segobject.BlockBytes}, segobject.BlockBytes
		}
		return false
	}
	i := o.index.Find(at)
	if i == o.index.Len() {
		return true
	}
	if c.readAhead(o, i, following); o.blocks[i] == nil {
		c.fetchBlocks(o, i, 0, 0)
	}
	return o.blocks[i] != nil && o.blocks[i].element != nil
}

// readAhead starts the requests for block i and what follows it, if the block is being read sequentially. The
// caller must hold c.mu.
func (c *cache) readAhead(o *object, i int, following []source) {
	var run int64
	switch f := o.blocks[i]; {
	case f != nil:
		run = f.run + o.index.Bytes(f.from, i)
	case i > 0 && o.blocks[i-1] != nil:
		run = o.blocks[i-1].run + o.index.Bytes(o.blocks[i-1].from, i)
	}
	if run == 0 {
		return
	}
	if c.streams[o.ObjectID] = time.Now(); i == o.index.Len()-1 {
		delete(c.streams, o.ObjectID)
	}
	ahead := readAhead{bytes: min(aheadFactor*run, maxAheadRequests*c.requestBytes()), run: run}
	if i > 0 && run <= o.index.Bytes(i-1, i) {
		ahead.bytes = 1 // one block is too little evidence for more than one request
	}
	c.fetchAhead(o, i, ahead)
	passed := o.index.Bytes(i, o.index.Len())
	for _, s := range following {
		if ahead = (readAhead{ahead.bytes - passed, ahead.run + passed}); ahead.bytes <= 0 || c.inFlight > c.limit/2 {
			return
		}
		switch f := c.fetchTrailer(s); {
		case f == nil:
			return
		case f.object.index == nil:
			f.object.ahead, f.run = ahead, ahead.run
		default:
			c.fetchAhead(f.object, 0, ahead)
		}
		passed = int64(s.IndexAt)
	}
}

// requestBytes returns the size of a request that reads ahead. The sequential readers share half of the cache, so
// that they do not evict each other's blocks before those are read. The caller must hold c.mu.
func (c *cache) requestBytes() int64 {
	return min(c.limit/2/(maxAheadRequests+1)/int64(max(len(c.streams), 1)), maxRequestBytes)
}

// fetchAhead requests the missing blocks that start within the given distance from block i. The caller must hold
// c.mu.
func (c *cache) fetchAhead(o *object, i int, ahead readAhead) {
	for at := i; at < o.index.Len() && o.index.Bytes(i, at) < ahead.bytes; at = o.blocks[at].to {
		if o.blocks[at] != nil {
			continue
		}
		if c.inFlight > c.limit/2 || c.fetchBlocks(o, at, c.requestBytes(), ahead.run+o.index.Bytes(i, at)) == nil {
			return
		}
	}
}

// fetchTrailer returns the fetch of an object's index, which it starts if necessary. It returns nil if the cache is
// full. The caller must hold c.mu.
func (c *cache) fetchTrailer(s source) *fetch {
	if o := c.objects[s.ObjectID]; o != nil {
		return o.trailer
	}
	o, at := &object{source: s}, int64(s.IndexAt)
	if s.Size <= smallObjectBytes {
		at = 0
	}
	f := &fetch{object: o, size: int64(s.Size) - at}
	var index *segobject.Index
	started := c.start(f, at, func(data []byte) {
		indexAt := int64(s.IndexAt) - at
		if index, f.err = segobject.ParseTrailer(data[min(indexAt, int64(len(data))):], s.segment, int64(s.IndexAt)); f.err == nil && at == 0 {
			f.to = index.Len()
			f.batches, f.err = splitBlocks(index, 0, f.to, data)
		}
	}, func() {
		if index == nil {
			return
		}
		o.index, o.blocks = index, make([]*fetch, index.Len())
		for i := range f.to {
			o.blocks[i] = f
		}
		if f.err == nil {
			c.fetchAhead(o, 0, o.ahead)
		}
	})
	if !started {
		return nil
	}
	o.trailer, c.objects[s.ObjectID] = f, o
	return f
}

// fetchBlocks starts a request for block i and the missing blocks directly after it, up to n bytes in total. It
// returns nil if the cache is full. The caller must hold c.mu.
func (c *cache) fetchBlocks(o *object, i int, n, run int64) *fetch {
	f := &fetch{object: o, from: i, to: i + 1, run: run}
	for end := o.index.Extend(i, n); f.to < end && o.blocks[f.to] == nil; {
		f.to++
	}
	f.size = o.index.Bytes(f.from, f.to)
	parse := func(data []byte) { f.batches, f.err = splitBlocks(o.index, f.from, f.to, data) }
	if !c.start(f, o.index.Block(i).At, parse, func() {}) {
		return nil
	}
	for ; i < f.to; i++ {
		o.blocks[i] = f
	}
	return f
}

// splitBlocks verifies the blocks [from, to), whose bytes are data. On an error it also returns the intact blocks
// before the damage.
func splitBlocks(index *segobject.Index, from, to int, data []byte) (blocks [][][]byte, err error) {
	for i := from; i < to; i++ {
		n := min(index.Bytes(i, i+1), int64(len(data)))
		batches, err := index.Batches(i, data[:n])
		if err != nil {
			return blocks, err
		}
		blocks, data = append(blocks, batches), data[n:]
	}
	return blocks, nil
}

// start makes room for a fetch and runs it in the background. parse processes the response, and install is then
// called with the lock held. A failed fetch is not cached. start returns false if the requests in flight leave no
// room, or the broker is closing. The caller must hold c.mu.
func (c *cache) start(f *fetch, at int64, parse func([]byte), install func()) bool {
	if c.inFlight > 0 && c.inFlight+f.size > c.limit {
		return false
	}
	f.done = make(chan struct{})
	started := c.spawn(func() {
		data := make([]byte, f.size)
		n, err := c.bucket.ReadAt(c.ctx, f.object.Key(), data, at)
		if f.err = err; err == nil {
			parse(data[:n])
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.inFlight -= f.size
		c.failing = c.failing && err != nil
		install()
		if f.element = c.recent.PushFront(f); f.err != nil {
			c.evict(f)
		}
		c.shrink(f)
		close(f.done)
		close(c.completed)
		c.completed = make(chan struct{})
	})
	if started {
		c.bytes, c.inFlight = c.bytes+f.size, c.inFlight+f.size
		c.shrink(f.object.trailer)
	}
	return started
}

// shrink evicts the least recently used fetches, except for keep, until the cache is within its limit. It also
// forgets the sequential readers that have stopped. The caller must hold c.mu.
func (c *cache) shrink(keep *fetch) {
	if keep != nil {
		c.touch(keep)
	}
	for c.bytes > c.limit && c.recent.Len() > 0 && c.recent.Back().Value != keep {
		c.evict(c.recent.Back().Value.(*fetch))
	}
	for id, last := range c.streams {
		if time.Since(last) > streamTimeout {
			delete(c.streams, id)
		}
	}
}

// evict removes a completed fetch. Readers that already have its batches keep them. The caller must hold c.mu.
func (c *cache) evict(f *fetch) {
	o := f.object
	c.recent.Remove(f.element)
	f.element, c.bytes = nil, c.bytes-f.size
	for i := f.from; i < f.to; i++ {
		o.blocks[i] = nil
	}
	if f != o.trailer {
		return
	}
	delete(c.objects, o.ObjectID)
	for _, block := range o.blocks {
		if block != nil && block.element != nil {
			c.evict(block)
		}
	}
}
