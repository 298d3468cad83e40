package keyindex

import (
	"bytes"
	"math/bits"
	"slices"
)

// maxLeaf is the maximum number of keys in a leaf. A uint64 must have a bit for each.
const maxLeaf = 64

// leaf is a leaf of the Table's tree. It holds the keys of one interval in insertion order, and sorts them only
// for a split or an iteration. Its arrays contain no pointers and grow in small steps.
type leaf struct {
	owner *owner
	tags  [maxLeaf]byte // one hash byte per key, compared before the key
	cells []Entry
	keys  []byte // all keys, concatenated
}

func (l *leaf) key(i int) []byte {
	var start uint32
	if i > 0 {
		start = l.cells[i-1].keyEnd
	}
	return l.keys[start:l.cells[i].keyEnd]
}

// has reports whether the leaf's i-th entry has the given key. It first assumes that all keys have the same
// length, which is common. The CPU can then speculatively load the key's bytes in parallel with the entry.
func (l *leaf) has(i int, key []byte) bool {
	start, end := i*len(key), (i+1)*len(key)
	if i > 0 && int(l.cells[i-1].keyEnd) == start && int(l.cells[i].keyEnd) == end {
		return bytes.Equal(l.keys[start:end], key)
	}
	return bytes.Equal(l.key(i), key)
}

// find returns the index of a key's entry in the leaf, or -1.
func (l *leaf) find(tag byte, key []byte) int {
	for from := 0; ; from++ {
		i := bytes.IndexByte(l.tags[from:len(l.cells)], tag)
		if i < 0 {
			return -1
		}
		if from += i; l.has(from, key) {
			return from
		}
	}
}

// add appends a new key and returns a pointer to its entry.
func (l *leaf) add(tag byte, key []byte, e Entry) *Entry {
	l.tags[len(l.cells)] = tag
	l.keys = append(reserve(l.keys, len(key)), key...)
	e.keyEnd = uint32(len(l.keys))
	l.cells = append(reserve(l.cells, 1), e)
	return &l.cells[len(l.cells)-1]
}

// remove deletes the entries whose bits are set in the mask, which must not be zero. It keeps the arrays unless they would
// be mostly empty.
func (l *leaf) remove(mask uint64) {
	n := bits.TrailingZeros64(mask)
	start := l.cells[n].keyEnd - uint32(len(l.key(n)))
	end := start
	for i := n; i < len(l.cells); i++ {
		e := l.cells[i]
		key := l.keys[start:e.keyEnd]
		if start = e.keyEnd; mask&(1<<i) == 0 {
			end += uint32(copy(l.keys[end:], key))
			e.keyEnd = end
			l.cells[n], l.tags[n] = e, l.tags[i]
			n++
		}
	}
	l.cells, l.keys = shrunk(l.cells[:n]), shrunk(l.keys[:end])
}

// shrunk returns s, or a copy with less spare capacity if s is at most half full.
func shrunk[T any](s []T) []T {
	if len(s) > cap(s)/2 {
		return s
	}
	return append(make([]T, 0, len(s)+len(s)/4), s...)
}

// reserve ensures capacity for n more elements. It grows by a quarter, because doubling would waste too much
// memory.
func reserve[T any](s []T, n int) []T {
	if cap(s)-len(s) >= n {
		return s
	}
	return append(make([]T, 0, len(s)+n+len(s)/4), s...)
}

// sortedIndexes returns the indexes of the leaf's entries in key order, reusing the given slice.
func (l *leaf) sortedIndexes(places []int) []int {
	places = places[:0]
	for i := range l.cells {
		places = append(places, i)
	}
	slices.SortFunc(places, func(a, b int) int { return bytes.Compare(l.key(a), l.key(b)) })
	return places
}

// subset returns a new leaf with only the entries at the given indexes.
func (l *leaf) subset(o *owner, places []int) *leaf {
	size := 0
	for _, i := range places {
		size += len(l.key(i))
	}
	n := len(places)
	p := &leaf{owner: o, cells: make([]Entry, 0, n+n/4), keys: make([]byte, 0, size+size/4)}
	for _, i := range places {
		p.add(l.tags[i], l.key(i), l.cells[i])
	}
	return p
}

// copy returns a copy of the leaf, with capacity for one more entry. The table that holds the given
// copy-on-write token may modify it.
func (l *leaf) copy(o *owner) *leaf {
	return &leaf{o, l.tags, reserve(slices.Clip(l.cells), 1), reserve(slices.Clip(l.keys), 1)}
}
