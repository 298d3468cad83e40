package stream

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/segment"
)

// The members of a consumer group each read part of a range's keys, so they all scan the same batches. To avoid
// repeating that work, the first member to reach a batch reads and unpacks it into a broker-wide cache. The
// cache is small and short-lived: a member that lags far behind reads the log on its own.

const (
	// maxSharedBytes is the memory limit of the cache.
	passBytes = 32 << 20
	// sharedExpiryInterval is how often unused batches are evicted.
	passFor = 5 * time.Second
)

// sharedBatchCache caches unpacked batches for concurrent readers of a range. The zero value is ready to use.
type passes struct {
	mu     sync.Mutex
	ranges map[passedRange][]*passed
	// order lists all cached batches in insertion order, which is also the eviction order.
	order []*passed
	bytes int
	// inFlight has a channel for each offset that is being loaded. It is closed when the load finishes.
	reading map[passedPlace]chan struct{}
	// expiring is set while the expiry timer is running.
	expiring bool
}

type passedRange struct {
	topic ident.TopicID
	id    ident.RangeID
}

type passedPlace struct {
	in passedRange
	at ident.Offset
}

// sharedBatch is a cached batch. Unpacked is nil unless the batch holds user records.
type passed struct {
	in     passedRange
	header batch.Header
	*batch.Unpacked
	used bool
}

func (p *passed) size() int {
	if p.Unpacked == nil {
		return batch.HeaderSize
	}
	return p.Size()
}

// getOrLoad returns the batch that contains an offset, or nil at the end of the range. On a miss it waits for a
// concurrent load of the same offset, or calls read, which returns that batch and the following ones.
func (p *passes) batch(in passedRange, at ident.Offset, read func() ([]*passed, error)) (*passed, error) {
	place := passedPlace{in, at}
	found, others := p.look(place)
	if others != nil {
		<-others
		// The other load may have failed or found nothing.
		found, _ = p.look(place)
	}
	if found != nil {
		return found, nil
	}
	list, err := read()
	p.mu.Lock()
	defer p.mu.Unlock()
	if reading := p.reading[place]; reading != nil {
		delete(p.reading, place)
		close(reading)
	}
	for _, b := range list {
		p.keep(b)
	}
	if len(list) == 0 {
		return nil, err
	}
	return list[0], err
}

// lookup returns the cached batch that contains an offset. If another goroutine is loading it, lookup returns a
// channel that is closed when that load finishes. If both results are nil, the caller is registered as the
// loader.
func (p *passes) look(at passedPlace) (found *passed, others <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.ranges[at.in]
	i := sort.Search(len(list), func(i int) bool { return list[i].header.End() > at.at })
	if i < len(list) && list[i].header.Base <= at.at {
		list[i].used = true
		return list[i], nil
	}
	if reading := p.reading[at]; reading != nil {
		return nil, reading
	}
	if p.reading == nil {
		p.reading = map[passedPlace]chan struct{}{}
	}
	p.reading[at] = make(chan struct{})
	return nil, nil
}

// insert adds a batch and evicts the oldest ones if the cache is over its limit. The caller must hold p.mu.
func (p *passes) keep(b *passed) {
	list := p.ranges[b.in]
	i := sort.Search(len(list), func(i int) bool { return list[i].header.End() > b.header.Base })
	if i < len(list) && list[i].header.Base < b.header.End() {
		return // already added by a concurrent load
	}
	if p.ranges == nil {
		p.ranges = map[passedRange][]*passed{}
	}
	p.ranges[b.in] = slices.Insert(list, i, b)
	p.order = append(p.order, b)
	p.bytes += b.size()
	n := 0
	for p.bytes > passBytes {
		p.drop(p.order[n])
		n++
	}
	p.order = slices.Delete(p.order, 0, n)
	if !p.expiring {
		p.expiring = true
		time.AfterFunc(passFor, p.expire)
	}
}

// remove removes a batch from p.ranges. The caller must hold p.mu and remove the batch from p.order.
func (p *passes) drop(b *passed) {
	list := p.ranges[b.in]
	i := sort.Search(len(list), func(i int) bool { return list[i].header.Base >= b.header.Base })
	if p.ranges[b.in] = slices.Delete(list, i, i+1); len(list) == 1 {
		delete(p.ranges, b.in)
	}
	p.bytes -= b.size()
}

// expire evicts the batches that were not used since the previous call.
func (p *passes) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.order = slices.DeleteFunc(p.order, func(b *passed) bool {
		used := b.used
		if b.used = false; !used {
			p.drop(b)
		}
		return !used
	})
	if p.expiring = len(p.order) > 0; p.expiring {
		time.AfterFunc(passFor, p.expire)
	}
}

// canShareRead reports whether a part should be read through the shared cache. Topics that do not fsync every
// write are excluded: a crash can lose their committed records, and the offsets are then reused for different
// ones.
func (l *Log) readsTogether(s *stretch, p *rangePart) bool {
	return !p.Whole && s.match == nil && len(s.next.Gaps) == 0 && !l.info().Settings.Weak()
}

// readShared is the variant of readNext that uses the shared cache.
func (l *Log) readShared(s *stretch, p *rangePart, b bounds) (some, done bool, err error) {
	at := s.place(p).Offset
	next, err := l.maps.passes.batch(passedRange{l.id, p.cr.ID}, at, func() ([]*passed, error) { return l.unpack(p.cr, at) })
	if next == nil || err != nil {
		return false, false, err
	}
	h := &next.header
	skip, n := s.span(h, p)
	passed := n
	if next.Unpacked != nil {
		picked := s.room(p)
		passed = next.Pick(skip, n, batch.Room{Records: b.records - s.records, Bytes: maxAnswer - s.bytes}, picked, func(at ident.Position) int {
			return s.entryAt(p, at)
		})
		s.givePicked(p, picked)
	}
	s.scanned += int(h.RawSize)
	s.shared += int(h.RawSize)
	return true, s.pass(h, p, skip, passed, n, b), nil
}

// unpack reads and unpacks batches of a range for the shared cache, starting at the given offset.
func (l *Log) unpack(cr *catalog.Range, at ident.Offset) ([]*passed, error) {
	batches, err := l.ReadRange(cr, at, segment.Limit{Bytes: pickBytes})
	if err != nil {
		return nil, err
	}
	defer batches.Release()
	var list []*passed
	size := 0
	for _, raw := range batches.List {
		h, err := batch.ParseHeader(raw)
		if err != nil {
			return nil, err
		}
		b := &passed{in: passedRange{l.id, cr.ID}, header: h}
		if h.Kind == batch.Data {
			b.Unpacked, err = batch.Unpack(raw, func(v *batch.View) ident.Position { return lineage.Position(cr.KeyRange, v.Key, v.Offset) })
			if err != nil {
				return nil, err
			}
		}
		list = append(list, b)
		l.metrics.Scanned.Add(float64(max(len(raw), int(h.RawSize))))
		if size += b.size(); size >= maxUnpacked {
			break
		}
	}
	return list, nil
}
