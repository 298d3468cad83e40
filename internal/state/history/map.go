package history

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

// Map is an approximate index of where each key occurs in a segment. It divides the segment into blocks of
// consecutive batches and keeps a Bloom filter of the keys in each. It has about one false positive per
// thousand blocks, and no false negatives. It is not safe for concurrent use.
type Map struct {
	// end is the log position after the last batch that has been indexed.
	end    Point
	blocks []block
	// open holds the key hashes of the newest block of batches, until that block is full and gets its Bloom
	// filter. bytes is the block's size so far.
	open  []ident.Position
	bytes int
	size  int
}

// Point is an offset in a range, together with the number of internal records before it.
type Point struct {
	Offset ident.Offset
	Hidden uint64
}

// block is a run of consecutive batches whose keys share one Bloom filter. It ends where the next block starts.
type block struct {
	from Point
	keys bloomFilter // nil until the block is full
}

const (
	// BlockBytes is how many bytes of batches one Bloom filter covers at least.
	BlockBytes = 64 << 10
	// blockOverheadBytes is the memory used to track one block of batches, excluding its Bloom filter.
	blockOverheadBytes = 40
	// maxBlocksPerNext limits the number of Bloom filters that one call of Map.Next checks.
	maxBlocksPerNext = 1000
)

// NewMap returns an empty Bloom filter index for a segment that starts at the given offset.
func NewMap(base ident.Offset) *Map { return &Map{end: Point{Offset: base}} }

// End returns the offset after the last batch that has been indexed.
func (m *Map) End() ident.Offset { return m.end.Offset }

// Size returns the approximate memory use of the segment's Bloom filter index, in bytes.
func (m *Map) Size() int { return m.size + 8*cap(m.open) }

// Add indexes the keys of the batch in r, and consumes r. It ignores a batch that does not directly follow the
// last one indexed.
func (m *Map) Add(r *batch.Reader) error {
	h := r.Header()
	if h.Base != m.end.Offset {
		return nil
	}
	if m.bytes == 0 {
		m.blocks = append(m.blocks, block{from: Point{h.Base, uint64(h.Base) - h.UserBefore}})
		m.size += blockOverheadBytes
	}
	for r.Next() {
		if v := r.Record(); v.Key != nil && h.Kind == batch.Data {
			m.open = append(m.open, keyspace.PositionOf(v.Key))
		}
	}
	m.end = Point{h.End(), uint64(h.Base) - h.UserBefore}
	if h.Kind != batch.Data {
		m.end.Hidden += uint64(h.Count)
	}
	if m.bytes += int(h.Size); m.bytes >= BlockBytes {
		last := &m.blocks[len(m.blocks)-1]
		last.keys = newFilter(m.open)
		m.size += 8 * len(last.keys)
		m.open, m.bytes = m.open[:0], 0
	}
	return r.Err()
}

// Truncate removes the given offset and all later ones from the index. A Bloom filter covers many batches and
// can only be removed whole, so some earlier offsets may be removed too; see End.
func (m *Map) Truncate(from ident.Offset) {
	for m.end.Offset > from {
		last := len(m.blocks) - 1
		m.end = m.blocks[last].from
		m.size -= blockOverheadBytes + 8*len(m.blocks[last].keys)
		m.blocks = m.blocks[:last]
		m.open, m.bytes = m.open[:0], 0
	}
}

// Next uses the Bloom filters to skip batches that cannot contain the key. It returns the first log position
// between the given start and end at which the key may have a record. If the start has not been indexed yet, it
// returns the start. To keep each call short it checks a limited number of filters, and its second result is
// true if it stopped for that reason.
func (m *Map) Next(from Point, end ident.Offset, key ident.Position) (to Point, more bool) {
	if from.Offset >= m.end.Offset {
		return from, false
	}
	i, begins := slices.BinarySearchFunc(m.blocks, from.Offset, func(s block, at ident.Offset) int {
		return cmp.Compare(s.from.Offset, at)
	})
	if !begins {
		i = max(i-1, 0)
	}
	for n := 0; i < len(m.blocks); i, n = i+1, n+1 {
		s := &m.blocks[i]
		if s.from.Offset > end {
			return from, false
		}
		if s.from.Offset > from.Offset {
			from = s.from
		}
		if s.keys.mayContain(key) || s.keys == nil && slices.Contains(m.open, key) {
			return from, false
		}
		if n == maxBlocksPerNext {
			return from, true
		}
	}
	if m.end.Offset > end {
		return from, false
	}
	return m.end, false
}

// bloomFilter is a Bloom filter of key positions that uses double hashing.
type bloomFilter []uint64

const (
	bitsPerKey = 16
	probes     = 8
)

func newFilter(keys []ident.Position) bloomFilter {
	f := make(bloomFilter, len(keys)*bitsPerKey/64+1)
	for _, k := range keys {
		at, step := f.hashes(k)
		for range probes {
			word, bit := f.bit(at)
			f[word] |= bit
			at += step
		}
	}
	return f
}

// mayContain reports whether the filter may contain k. It is false for a nil filter.
func (f bloomFilter) mayContain(k ident.Position) bool {
	if f == nil {
		return false
	}
	at, step := f.hashes(k)
	for range probes {
		if word, bit := f.bit(at); f[word]&bit == 0 {
			return false
		}
		at += step
	}
	return true
}

// hashes returns the two hashes of a position. It reverses the bits because the positions in one range share
// their high bits.
func (f bloomFilter) hashes(k ident.Position) (at, step uint64) {
	at = bits.Reverse64(uint64(k))
	return at, at*0x9e3779b97f4a7c15 | 1
}

// bit maps a hash to a word index and a bit mask.
func (f bloomFilter) bit(hash uint64) (word int, bit uint64) {
	i, _ := bits.Mul64(hash, uint64(len(f)*64))
	return int(i / 64), 1 << (i % 64)
}
