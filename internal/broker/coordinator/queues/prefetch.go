package queues

import (
	"sync/atomic"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// prefetchBudget tracks the memory of the prefetched records of all queues on a broker. limit applies to the
// total, and perQueue to each queue.
type prefetchBudget struct {
	limit, perQueue int64
	used            atomic.Int64
	// fetching is the sum of the byte limits of the fetches in flight.
	fetching atomic.Int64
}

// minFetchBytes is the byte limit that a fetch gets even if no memory is available.
const minFetchBytes = 64 << 10

// hardLimit is the most memory that prefetched records and fetches may use. Only records that a claim can take at
// once may exceed limit, so that idle queues cannot shrink the claims of busy ones.
func (b *prefetchBudget) hardLimit() int64 { return b.limit + max(b.limit, maxClaimBytes) }

// admits reports whether a record of the given size fits below the hard limit.
func (b *prefetchBudget) admits(size int) bool { return b.used.Load()+int64(size) <= b.hardLimit() }

// startFetch returns how many of the wanted bytes a fetch may read. The caller must pass the result to endFetch.
func (b *prefetchBudget) startFetch(wanted int) int {
	others := b.fetching.Add(int64(wanted)) - int64(wanted)
	granted := min(int64(wanted), max(b.hardLimit()-b.used.Load()-others, minFetchBytes))
	b.fetching.Add(granted - int64(wanted))
	return int(granted)
}

func (b *prefetchBudget) endFetch(granted int) { b.fetching.Add(-int64(granted)) }

// prefetchBuffer holds the payloads of the records that a queue has read ahead. It is guarded by q.mu.
type prefetchBuffer struct {
	memory  *prefetchBudget
	records map[keyindex.Place]prefetchedRecord
	bytes   int64
	slab    *slab // the slab being filled
	closed  bool
	// recentSize is the size that recently read records have in a response, whether or not they were buffered.
	recentSize int
}

// prefetchedRecord is a buffered record with its size in a response.
type prefetchedRecord struct {
	record *quirev1.QueueRecord
	size   int
	slab   *slab
}

// slab is an allocation shared by several records. It counts against the budget until the last of them is
// removed.
type slab struct {
	free  []byte
	bytes int64
	refs  int
}

const (
	// Slabs grow from minSlabBytes to maxSlabBytes. A larger record gets a slab of its own size.
	minSlabBytes = 1 << 10
	maxSlabBytes = 64 << 10
	// recordOverhead estimates the memory of a buffered record apart from its payload.
	recordOverhead = 400
	// responseOverhead estimates the bytes that a response adds to a record, such as its receipt and ID.
	responseOverhead = 100
)

// full reports whether the queue or the broker has used up its prefetch budget.
func (s *prefetchBuffer) full() bool {
	return s.bytes >= s.memory.perQueue || s.memory.used.Load() >= s.memory.limit
}

func (s *prefetchBuffer) count(n int64) {
	s.bytes += n
	s.memory.used.Add(n)
}

// put adds a copy of the record v, unless it is already buffered.
func (s *prefetchBuffer) put(p keyindex.Place, v *batch.View) {
	if s.closed || s.has(p) {
		return
	}
	need := len(v.Key) + len(v.Value)
	for _, value := range v.Headers() {
		need += len(value)
	}
	if s.slab == nil || len(s.slab.free) < need {
		size := minSlabBytes
		if s.slab != nil {
			size = min(2*int(s.slab.bytes), maxSlabBytes)
		}
		size = max(size, need)
		s.slab = &slab{free: make([]byte, size), bytes: int64(size)}
		s.count(s.slab.bytes)
	}
	r := &quirev1.QueueRecord{}
	fillRecord(r, v, s.slab.copyIn)
	s.add(p, r, s.slab)
}

func (s *prefetchBuffer) has(p keyindex.Place) bool {
	_, ok := s.records[p]
	return ok
}

// add buffers a record and accounts its bytes to the given slab.
func (s *prefetchBuffer) add(p keyindex.Place, r *quirev1.QueueRecord, in *slab) {
	if s.records == nil {
		s.records = map[keyindex.Place]prefetchedRecord{}
	}
	in.refs++
	s.records[p] = prefetchedRecord{r, r.SizeVT() + responseOverhead, in}
	s.count(recordOverhead)
}

// copyIn copies b into the slab and returns the copy.
func (s *slab) copyIn(b []byte) []byte {
	if b == nil {
		return nil
	}
	n := copy(s.free, b)
	own := s.free[:n:n]
	s.free = s.free[n:]
	return own
}

// adopt adds r without copying its bytes.
func (s *prefetchBuffer) adopt(p keyindex.Place, r *quirev1.QueueRecord) {
	if s.closed || s.has(p) {
		return
	}
	alone := &slab{bytes: int64(r.SizeVT())}
	s.count(alone.bytes)
	s.add(p, r, alone)
}

// identity returns a record with the fields from which the ID of the buffered record at p is derived, or nil if there is none.
func (s *prefetchBuffer) identity(p keyindex.Place) *quirev1.QueueRecord {
	if x, ok := s.records[p]; ok {
		return &quirev1.QueueRecord{AppendTimeUs: x.record.AppendTimeUs}
	}
	return nil
}

// size returns the record's size in a response, or 0 if it is not buffered.
func (s *prefetchBuffer) size(p keyindex.Place) int { return s.records[p].size }

// take removes and returns the record at p, or returns nil if it is not buffered.
func (s *prefetchBuffer) take(p keyindex.Place) *quirev1.QueueRecord {
	x, ok := s.records[p]
	if !ok {
		return nil
	}
	delete(s.records, p)
	s.count(-recordOverhead)
	if x.slab.refs--; x.slab.refs == 0 {
		s.count(-x.slab.bytes)
		if x.slab == s.slab {
			s.slab = nil
		}
	}
	return x.record
}

// drop releases all records.
func (s *prefetchBuffer) drop() {
	s.count(-s.bytes)
	s.records, s.slab = nil, nil
}

// close releases all records, and ignores those of reads that are still in flight.
func (s *prefetchBuffer) close() {
	s.drop()
	s.closed = true
}
