package keyindex

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// separators holds the separator keys of a tree node, in sorted order: lows[i] is the lower bound of the keys in
// child i.
//
// To speed up searches, heads[i] is an abbreviation of lows[i]: the 8 bytes that follow the separators' common
// prefix, as a big-endian integer. A search compares these integers, which are adjacent in memory, and compares
// full keys only to break a tie.
type separators struct {
	lows      []string
	heads     []uint64
	prefixLen int // length of the common prefix
}

func newSeparators(lows []string) separators {
	b := separators{lows: slices.Clone(lows), heads: make([]uint64, len(lows), len(lows)+len(lows)/4+1)}
	b.computeHeads()
	return b
}

func (b *separators) clone() separators {
	return separators{slices.Clone(b.lows), slices.Clone(b.heads), b.prefixLen}
}

// computeHeads recomputes the common prefix of a tree node's separator keys, and the 8 bytes of each separator
// that follow it. The separators are sorted, so a prefix shared by the second and the last is shared by all in
// between. The first separator is never compared, and may be empty.
func (b *separators) computeHeads() {
	first, last := b.lows[min(1, len(b.lows)-1)], b.lows[len(b.lows)-1]
	b.prefixLen = 0
	for b.prefixLen < len(first) && first[b.prefixLen] == last[b.prefixLen] {
		b.prefixLen++
	}
	for i, low := range b.lows[1:] {
		b.heads[i+1] = head(low[b.prefixLen:])
	}
}

// head returns the first 8 bytes of a key, zero-padded, as an integer that sorts like the key.
func head[K string | []byte](key K) uint64 {
	if len(key) >= 8 {
		return binary.BigEndian.Uint64([]byte(key[:8]))
	}
	var b [8]byte
	copy(b[:], key)
	return binary.BigEndian.Uint64(b[:])
}

// find returns the index of the last separator key that is not greater than the given key, or 0 if there is
// none.
func (b *separators) find(key []byte) int {
	if len(b.lows) == 1 {
		return 0
	}
	if b.prefixLen > 0 {
		start := b.lows[1][:b.prefixLen]
		if n := min(b.prefixLen, len(key)); string(key[:n]) != start {
			if string(key) < start {
				return 0
			}
			return len(b.lows) - 1
		}
	}
	h := head(key[b.prefixLen:])
	// Find the last separator key whose 8-byte abbreviation is not greater than the search key's. The binary
	// search is branchless because half of the branches would be mispredicted.
	last := 0
	for n := len(b.heads); n > 1; n -= n / 2 {
		_, above := bits.Sub64(h, b.heads[last+n/2], 0)
		last += n / 2 & int(above-1)
	}
	if last == 0 || b.heads[last] < h {
		return last
	}
	low, high := 1, last+1
	for low < high {
		mid := int(uint(low+high) >> 1)
		if at := b.heads[mid]; at < h || at == h && b.lows[mid] <= string(key) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}

func (b *separators) insert(i int, low string) {
	b.lows = slices.Insert(b.lows, i, low)
	b.heads = slices.Insert(b.heads, i, 0)
	if i <= 1 || i == len(b.lows)-1 {
		b.computeHeads()
	} else {
		b.heads[i] = head(low[b.prefixLen:])
	}
}

// remove deletes the i-th separator key. The remaining keys may now share a longer prefix, but the stored one
// is still correct.
func (b *separators) remove(i int) {
	b.lows, b.heads = slices.Delete(b.lows, i, i+1), slices.Delete(b.heads, i, i+1)
}
