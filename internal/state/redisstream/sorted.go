package redisstream

import (
	"slices"
	"sort"
)

// sorted is an ordered map from ID to T. It stores its values in small chunks, so that an insertion or deletion
// moves few of them.
type sorted[T any] struct {
	chunks [][]slot[T] // no chunk is empty
	count  int
}

type slot[T any] struct {
	id    ID
	value T
}

// chunkSlots is the maximum length of a chunk.
const chunkSlots = 128

func (s *sorted[T]) len() int { return s.count }

// find returns the position of id, or the position at which to insert it. In that case i may equal the chunk's
// length.
func (s *sorted[T]) find(id ID) (chunk, i int, found bool) {
	if len(s.chunks) == 0 {
		return 0, 0, false
	}
	if chunk = len(s.chunks) - 1; s.chunks[chunk][0].id.Compare(id) > 0 { // most lookups hit the last chunk
		chunk = max(sort.Search(chunk, func(c int) bool { return s.chunks[c][0].id.Compare(id) > 0 })-1, 0)
	}
	slots := s.chunks[chunk]
	if slots[len(slots)-1].id.Compare(id) < 0 {
		return chunk, len(slots), false
	}
	i = sort.Search(len(slots), func(i int) bool { return slots[i].id.Compare(id) >= 0 })
	return chunk, i, slots[i].id == id
}

// get returns a pointer to the value of id, or nil. The pointer is valid until the map is modified.
func (s *sorted[T]) get(id ID) *T {
	if c, i, found := s.find(id); found {
		return &s.chunks[c][i].value
	}
	return nil
}

// put inserts or replaces the value of id.
func (s *sorted[T]) put(id ID, v T) {
	c, i, found := s.find(id)
	if found {
		s.chunks[c][i].value = v
		return
	}
	switch {
	case len(s.chunks) == 0:
		s.chunks = append(s.chunks, nil)
	case len(s.chunks[c]) < chunkSlots:
	case c == len(s.chunks)-1 && i == chunkSlots:
		s.chunks, c, i = append(s.chunks, make([]slot[T], 0, chunkSlots)), c+1, 0
	default:
		const half = chunkSlots / 2
		s.chunks = slices.Insert(s.chunks, c+1, slices.Clone(s.chunks[c][half:]))
		if s.chunks[c] = slices.Delete(s.chunks[c], half, chunkSlots); i > half {
			c, i = c+1, i-half
		}
	}
	s.chunks[c] = slices.Insert(s.chunks[c], i, slot[T]{id, v})
	s.count++
}

// remove deletes id, returning its value and whether it was present.
func (s *sorted[T]) remove(id ID) (v T, had bool) {
	c, i, found := s.find(id)
	if !found {
		return v, false
	}
	v = s.chunks[c][i].value
	s.delete(c, i, i+1)
	return v, true
}

// delete removes the slots [from, to) of chunk c. It shrinks a sparse chunk and drops an empty one.
func (s *sorted[T]) delete(c, from, to int) {
	s.count -= to - from
	switch slots := slices.Delete(s.chunks[c], from, to); {
	case len(slots) > cap(slots)/4:
		s.chunks[c] = slots
	case len(slots) > 0:
		s.chunks[c] = slices.Clone(slots)
	case c == 0:
		s.chunks[0], s.chunks = nil, s.chunks[1:]
	default:
		s.chunks = slices.Delete(s.chunks, c, c+1)
	}
}

// truncate removes all values with an ID of at least from, and calls f for each.
func (s *sorted[T]) truncate(from ID, f func(*T)) {
	first, i, _ := s.find(from)
	for c := len(s.chunks) - 1; c >= first; c-- {
		keep := 0
		if c == first {
			keep = i
		}
		for n := range s.chunks[c][keep:] {
			f(&s.chunks[c][keep+n].value)
		}
		s.delete(c, keep, len(s.chunks[c]))
	}
}

// each calls f in ascending order for the values with IDs in [from, to], until f returns false.
func (s *sorted[T]) each(from, to ID, f func(ID, *T) bool) {
	for c, i, _ := s.find(from); c < len(s.chunks); c, i = c+1, 0 {
		for slots := s.chunks[c]; i < len(slots); i++ {
			if slots[i].id.Compare(to) > 0 || !f(slots[i].id, &slots[i].value) {
				return
			}
		}
	}
}

// eachReverse is like each, in descending order.
func (s *sorted[T]) eachReverse(from, to ID, f func(ID, *T) bool) {
	last, end, found := s.find(to)
	if found {
		end++
	}
	for c := min(last, len(s.chunks)-1); c >= 0; c, end = c-1, chunkSlots {
		slots := s.chunks[c]
		for i := min(end, len(slots)) - 1; i >= 0; i-- {
			if slots[i].id.Compare(from) < 0 || !f(slots[i].id, &slots[i].value) {
				return
			}
		}
	}
}
