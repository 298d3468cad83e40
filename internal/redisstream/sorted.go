package redisstream

import (
	"slices"
	"sort"
)

// sorted has values by their ids. They stand in short chunks, so that no change moves many.
type sorted[T any] struct {
	chunks [][]slot[T] // none is empty
	count  int
}

type slot[T any] struct {
	id    ID
	value T
}

// chunkSlots bounds a chunk.
const chunkSlots = 128

func (s *sorted[T]) len() int { return s.count }

// find gives the place of an id, or that which it would get: that may be behind the last of a chunk.
func (s *sorted[T]) find(id ID) (chunk, i int, found bool) {
	if len(s.chunks) == 0 {
		return 0, 0, false
	}
	if chunk = len(s.chunks) - 1; s.chunks[chunk][0].id.Compare(id) > 0 { // most are near the end
		chunk = max(sort.Search(chunk, func(c int) bool { return s.chunks[c][0].id.Compare(id) > 0 })-1, 0)
	}
	slots := s.chunks[chunk]
	if slots[len(slots)-1].id.Compare(id) < 0 {
		return chunk, len(slots), false
	}
	i = sort.Search(len(slots), func(i int) bool { return slots[i].id.Compare(id) >= 0 })
	return chunk, i, slots[i].id == id
}

// get finds the value of an id. It is valid until the next change.
func (s *sorted[T]) get(id ID) *T {
	if c, i, found := s.find(id); found {
		return &s.chunks[c][i].value
	}
	return nil
}

// put gives an id a value.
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

// remove says whether the id had a value.
func (s *sorted[T]) remove(id ID) (v T, had bool) {
	c, i, found := s.find(id)
	if !found {
		return v, false
	}
	v = s.chunks[c][i].value
	s.delete(c, i, i+1)
	return v, true
}

// delete removes some slots of a chunk, and the memory that is not needed then.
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

// cut removes the values from an id on, and calls f for each.
func (s *sorted[T]) cut(from ID, f func(*T)) {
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

// each calls f for the values from one id to another, both included, until it says false.
func (s *sorted[T]) each(from, to ID, f func(ID, *T) bool) {
	for c, i, _ := s.find(from); c < len(s.chunks); c, i = c+1, 0 {
		for slots := s.chunks[c]; i < len(slots); i++ {
			if slots[i].id.Compare(to) > 0 || !f(slots[i].id, &slots[i].value) {
				return
			}
		}
	}
}

// back is each from the last to the first.
func (s *sorted[T]) back(from, to ID, f func(ID, *T) bool) {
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
