package logreader

import (
	"cmp"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// The members of a consumer group each read part of a range's keys, so they all scan the same batches. To avoid
// repeating that work, the first member to reach a batch reads and unpacks it into a broker-wide cache. The
// cache is small and short-lived: a member that lags far behind reads the log on its own.

const (
	// defaultSharedBytes is the default memory limit of the cache.
	defaultSharedBytes = 32 << 20
	// sharedExpiryInterval is how often unused batches are evicted.
	sharedExpiryInterval = 5 * time.Second
)

// sharedBatchCache caches unpacked batches for concurrent readers of a range. The zero value is ready to use.
type sharedBatchCache struct {
	limit int

	mu       sync.Mutex
	segments map[segmentKey][]*sharedBatch
	// order lists all cached batches in insertion order, which is also the eviction order.
	order []*sharedBatch
	bytes int
	// inFlight has a channel for each offset that is being loaded. It is closed when the load finishes.
	inFlight map[offsetKey]chan struct{}
	// expiring is set while the expiry timer is running.
	expiring bool
}

// segmentKey names the segment of a cached batch, so that the readers of a replacement never get the records that it has removed.
type segmentKey struct {
	topic ident.TopicID
	id    ident.SegmentID
}

type offsetKey struct {
	in segmentKey
	at ident.Offset
}

// sharedBatch is a cached batch. Unpacked is nil unless the batch holds user records or redriven ones.
type sharedBatch struct {
	in     segmentKey
	header batch.Header
	*batch.Unpacked
	used bool
	// aborted is rangeRead.aborted in the first batch of each read.
	aborted int
}

func (p *sharedBatch) size() int {
	if p.Unpacked == nil {
		return batch.HeaderSize
	}
	return p.Size()
}

// getOrLoad returns the batch that contains an offset, or nil at the end of the range. On a miss it waits for a
// concurrent load of the same offset, or calls read, which returns that batch and the following ones.
func (p *sharedBatchCache) getOrLoad(in segmentKey, at ident.Offset, read func() ([]*sharedBatch, error)) (*sharedBatch, error) {
	place := offsetKey{in, at}
	found, others := p.lookup(place)
	if others != nil {
		<-others
		// The other load may have failed or found nothing.
		found, _ = p.lookup(place)
	}
	if found != nil {
		return found, nil
	}
	list, err := read()
	p.mu.Lock()
	defer p.mu.Unlock()
	if reading := p.inFlight[place]; reading != nil {
		delete(p.inFlight, place)
		close(reading)
	}
	for _, b := range list {
		p.insert(b)
	}
	if len(list) == 0 {
		return nil, err
	}
	return list[0], err
}

// lookup returns the cached batch that contains an offset. If another goroutine is loading it, lookup returns a
// channel that is closed when that load finishes. If both results are nil, the caller is registered as the
// loader.
func (p *sharedBatchCache) lookup(at offsetKey) (found *sharedBatch, others <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.segments[at.in]
	i := sort.Search(len(list), func(i int) bool { return list[i].header.End() > at.at })
	if i < len(list) && list[i].header.Base <= at.at {
		list[i].used = true
		return list[i], nil
	}
	if reading := p.inFlight[at]; reading != nil {
		return nil, reading
	}
	if p.inFlight == nil {
		p.inFlight = map[offsetKey]chan struct{}{}
	}
	p.inFlight[at] = make(chan struct{})
	return nil, nil
}

// insert adds a batch and evicts the oldest ones if the cache is over its limit. The caller must hold p.mu.
func (p *sharedBatchCache) insert(b *sharedBatch) {
	list := p.segments[b.in]
	i := sort.Search(len(list), func(i int) bool { return list[i].header.End() > b.header.Base })
	if i < len(list) && list[i].header.Base < b.header.End() {
		return // already added by a concurrent load
	}
	if p.segments == nil {
		p.segments = map[segmentKey][]*sharedBatch{}
	}
	p.segments[b.in] = slices.Insert(list, i, b)
	p.order = append(p.order, b)
	p.bytes += b.size()
	n := 0
	for p.bytes > cmp.Or(p.limit, defaultSharedBytes) {
		p.remove(p.order[n])
		n++
	}
	p.order = slices.Delete(p.order, 0, n)
	if !p.expiring {
		p.expiring = true
		time.AfterFunc(sharedExpiryInterval, p.expire)
	}
}

// remove removes a batch from p.segments. The caller must hold p.mu and remove the batch from p.order.
func (p *sharedBatchCache) remove(b *sharedBatch) {
	list := p.segments[b.in]
	i := sort.Search(len(list), func(i int) bool { return list[i].header.Base >= b.header.Base })
	if p.segments[b.in] = slices.Delete(list, i, i+1); len(list) == 1 {
		delete(p.segments, b.in)
	}
	p.bytes -= b.size()
}

// expire evicts the batches that were not used since the previous call.
func (p *sharedBatchCache) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.order = slices.DeleteFunc(p.order, func(b *sharedBatch) bool {
		used := b.used
		if b.used = false; !used {
			p.remove(b)
		}
		return !used
	})
	if p.expiring = len(p.order) > 0; p.expiring {
		time.AfterFunc(sharedExpiryInterval, p.expire)
	}
}

// canShareRead reports whether a read should go through the batch cache that group members share. Topics that
// do not fsync every write are excluded: a crash can lose their committed records, and the offsets are then
// reused for different ones.
func (l *Log) canShareRead(s *readResult, p *rangePart) bool {
	return !p.Whole && s.match == nil && len(s.next.Gaps) == 0 && !l.info().Settings.Weak() && s.isolation == readCommitted
}

// readShared is the variant of readNext that uses the shared cache.
func (l *Log) readShared(s *readResult, p *rangePart, b readLimits) (some, done bool, err error) {
	at := s.place(p).Offset
	open, _ := p.cr.Find(at)
	in, limit := segmentKey{l.id, open.ID}, s.adapt(storage.Limit{Bytes: filterReadBytes})
	next, err := l.cache.shared.getOrLoad(in, at, func() ([]*sharedBatch, error) { return l.unpack(p.cr, in, at, limit) })
	if next == nil || err != nil {
		return false, false, err
	}
	h := &next.header
	skip, n := s.span(h, p)
	passed := n
	if next.Unpacked != nil && (h.Kind == batch.Data || s.redriven) {
		picked := s.pickBuffers(p)
		passed = next.Pick(skip, n, batch.Budget{Records: b.records - s.records, Bytes: maxResponseBytes - s.bytes}, picked, func(at ident.Position) int {
			return s.entryAt(p, at)
		})
		s.addPicked(p, picked)
	}
	size := int(cmp.Or(h.RawSize, h.Size)) + next.aborted // a hole has no payload
	s.scanned, s.shared = s.scanned+size, s.shared+size
	return true, s.advance(h, p, skip, passed, n, b), nil
}

// unpack reads and unpacks batches of a range for the shared cache, starting at the given offset.
func (l *Log) unpack(cr *catalog.Range, in segmentKey, at ident.Offset, limit storage.Limit) ([]*sharedBatch, error) {
	batches, err := l.segments.readRange(cr, at, limit, readCommitted)
	if err != nil {
		return nil, err
	}
	defer batches.Release()
	var list []*sharedBatch
	size := 0
	for _, raw := range batches.List {
		h, err := batch.ParseHeader(raw)
		if err != nil {
			return nil, err
		}
		b := &sharedBatch{in: in, header: h}
		b.aborted, batches.aborted = batches.aborted, 0
		if l.inStream(&h) && !h.Empty() {
			b.Unpacked, err = batch.Unpack(raw, func(v *batch.View) ident.Position { return cursors.Position(cr.KeyRange, v.Key, v.Offset) })
			if err != nil {
				return nil, err
			}
		}
		list = append(list, b)
		l.metrics.Scanned.Add(float64(max(len(raw), int(h.RawSize))))
		if size += b.size(); size >= maxUnpackedBytes {
			break
		}
	}
	return list, nil
}
