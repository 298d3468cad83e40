package keytable

import (
	"bytes"
	"slices"
)

// maxLeaf is how many keys a leaf has at most.
const maxLeaf = 64

// leaf has the neighbouring keys of one stretch, in the order in which they
// came: to put them in order is left to those who split or walk it. Its memory
// has next to no pointers, and grows in small steps.
type leaf struct {
	owner *owner
	tags  [maxLeaf]byte // one byte of each key's position, looked at first
	cells []Entry
	keys  []byte // the keys, one behind the other
}

func (l *leaf) key(i int) []byte {
	var start uint32
	if i > 0 {
		start = l.cells[i-1].keyEnd
	}
	return l.keys[start:l.cells[i].keyEnd]
}

// has says whether a key is at a place. Keys are often of one length. Their bytes are then loaded together with the cell, since the
// processor guesses that the comparison holds.
func (l *leaf) has(i int, key []byte) bool {
	start, end := i*len(key), (i+1)*len(key)
	if i > 0 && int(l.cells[i-1].keyEnd) == start && int(l.cells[i].keyEnd) == end {
		return bytes.Equal(l.keys[start:end], key)
	}
	return bytes.Equal(l.key(i), key)
}

// find is the place of a key, or -1.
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

// add takes a new key, and gives the place of its entry.
func (l *leaf) add(tag byte, key []byte, e Entry) *Entry {
	l.tags[len(l.cells)] = tag
	l.keys = append(room(l.keys, len(key)), key...)
	e.keyEnd = uint32(len(l.keys))
	l.cells = append(room(l.cells, 1), e)
	return &l.cells[len(l.cells)-1]
}

// room makes room for n more, and for a quarter: to double would waste as much.
func room[T any](s []T, n int) []T {
	if cap(s)-len(s) >= n {
		return s
	}
	return append(make([]T, 0, len(s)+n+len(s)/4), s...)
}

// order gives the places of the keys in their order.
func (l *leaf) order(places []int) []int {
	places = places[:0]
	for i := range l.cells {
		places = append(places, i)
	}
	slices.SortFunc(places, func(a, b int) int { return bytes.Compare(l.key(a), l.key(b)) })
	return places
}

// pick gives a leaf of the keys at some places.
func (l *leaf) pick(o *owner, places []int) *leaf {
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

// copy gives a leaf of its own to an owner, with room for one more.
func (l *leaf) copy(o *owner) *leaf {
	return &leaf{o, l.tags, room(slices.Clip(l.cells), 1), room(slices.Clip(l.keys), 1)}
}
