package keytable

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// bounds are the first keys of neighbouring stretches, in their order. Beside
// each stands a number of what follows their common start, so that a search
// reads a few neighbouring words and hardly a key.
type bounds struct {
	lows  []string
	heads []uint64
	skip  int // the length of the common start
}

func newBounds(lows []string) bounds {
	b := bounds{lows: slices.Clone(lows), heads: make([]uint64, len(lows), len(lows)+len(lows)/4+1)}
	b.number()
	return b
}

func (b *bounds) clone() bounds { return bounds{slices.Clone(b.lows), slices.Clone(b.heads), b.skip} }

// number writes the heads. What the second and the last key have in common, all between
// them have. The first one is never searched for, and may be the empty key.
func (b *bounds) number() {
	first, last := b.lows[min(1, len(b.lows)-1)], b.lows[len(b.lows)-1]
	b.skip = 0
	for b.skip < len(first) && first[b.skip] == last[b.skip] {
		b.skip++
	}
	for i, low := range b.lows[1:] {
		b.heads[i+1] = head(low[b.skip:])
	}
}

// head orders keys by their first eight bytes.
func head[K string | []byte](key K) uint64 {
	if len(key) >= 8 {
		return binary.BigEndian.Uint64([]byte(key[:8]))
	}
	var b [8]byte
	copy(b[:], key)
	return binary.BigEndian.Uint64(b[:])
}

// find is the stretch that a key belongs to: the last one that does not begin
// behind it, or the first.
func (b *bounds) find(key []byte) int {
	if len(b.lows) == 1 {
		return 0
	}
	if b.skip > 0 {
		start := b.lows[1][:b.skip]
		if n := min(b.skip, len(key)); string(key[:n]) != start {
			if string(key) < start {
				return 0
			}
			return len(b.lows) - 1
		}
	}
	h := head(key[b.skip:])
	// The last head that is not above h, without a branch: the processor would guess each second one wrong.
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

func (b *bounds) insert(i int, low string) {
	b.lows = slices.Insert(b.lows, i, low)
	b.heads = slices.Insert(b.heads, i, 0)
	if i <= 1 || i == len(b.lows)-1 {
		b.number()
	} else {
		b.heads[i] = head(low[b.skip:])
	}
}

// remove takes a stretch out. What is left may have a longer common start, and
// does as well with the shorter one.
func (b *bounds) remove(i int) {
	b.lows, b.heads = slices.Delete(b.lows, i, i+1), slices.Delete(b.heads, i, i+1)
}
