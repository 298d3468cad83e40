package schedule

import (
	"encoding/binary"
	"math/bits"

	"github.com/quirelog/quire/internal/base/varint"
)

const (
	// pagesPerFilter is the number of key pages that one filter page summarizes.
	pagesPerFilter = 32
	// With these two, about one key in 300 is a false positive.
	filterBitsPerKey = 12
	filterProbes     = 8
)

// keyFilter summarizes consecutive pages of the table byKey. An ordered queue asks about the key of every new record, and
// most of them hold nothing on disk. A Bloom filter answers that from a byte and a half per key. Each filter covers an
// interval of keys, so none is large and a new coordinator reads only those that it needs.
type keyFilter struct {
	// lastKeys holds the last key of each page.
	lastKeys []uint64
	bloom    []byte
}

func newKeyFilter(lastKeys, keys []uint64) keyFilter {
	f := keyFilter{lastKeys, make([]byte, (len(keys)*filterBitsPerKey+7)/8)}
	for _, key := range keys {
		for i := range uint64(filterProbes) {
			at, mask := f.probe(key, i)
			f.bloom[at] |= mask
		}
	}
	return f
}

// probe returns the byte and the bit of a key's ith probe. The keys of one filter share their high bits, so they are
// mixed first.
func (f *keyFilter) probe(key, i uint64) (at uint64, mask byte) {
	h := (key ^ key>>32) * 0x9e3779b97f4a7c15
	bit, _ := bits.Mul64(h+i*bits.RotateLeft64(h, 32), uint64(len(f.bloom))*8)
	return bit / 8, 1 << (bit % 8)
}

func (f *keyFilter) mayContain(key uint64) bool {
	for i := range uint64(filterProbes) {
		if at, mask := f.probe(key, i); f.bloom[at]&mask == 0 {
			return false
		}
	}
	return true
}

func (f *keyFilter) lastKey() uint64 { return f.lastKeys[len(f.lastKeys)-1] }

func (f *keyFilter) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(len(f.lastKeys)))
	for _, key := range f.lastKeys {
		b = binary.LittleEndian.AppendUint64(b, key)
	}
	return append(b, f.bloom...)
}

func decodeFilter(in *varint.Scanner) (f keyFilter) {
	f.lastKeys = make([]uint64, decodeAtMost(in, pagesPerFilter))
	for i := range f.lastKeys {
		f.lastKeys[i] = decodeUint64(in)
	}
	f.bloom = in.Take(uint64(len(in.Rest)))
	in.Bad = in.Bad || len(f.lastKeys) == 0 || len(f.bloom) == 0
	return f
}
