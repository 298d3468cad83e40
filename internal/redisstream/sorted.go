package redisstream

import (
	"slices"
	"sort"
)

// sorted has values by their ids. What is removed leaves a hole until half of them are holes: most is added at the end
// and removed at the begin.
type sorted[T any] struct {
	slots []slot[T]
	holes int
	// begin is before the first that is no hole.
	begin int
}

type slot[T any] struct {
	id    ID
	hole  bool
	value T
}

func (s *sorted[T]) len() int { return len(s.slots) - s.holes }

// from is the place of the first id that is not before id.
func (s *sorted[T]) from(id ID) int {
	// Most are near the end: it looks there first, in steps that double.
	low, high := len(s.slots), len(s.slots)
	for step := 1; low > 0 && s.slots[low-1].id.Compare(id) >= 0; step *= 2 {
		low, high = max(low-step, 0), low-1
	}
	return low + sort.Search(high-low, func(i int) bool { return s.slots[low+i].id.Compare(id) >= 0 })
}

// get finds the value of an id. It is valid until the next change.
func (s *sorted[T]) get(id ID) *T {
	if i := s.from(id); i < len(s.slots) && s.slots[i].id == id && !s.slots[i].hole {
		return &s.slots[i].value
	}
	return nil
}

// put gives an id a value.
func (s *sorted[T]) put(id ID, v T) {
	i := s.from(id)
	if i < len(s.slots) && s.slots[i].id == id {
		if s.slots[i].hole {
			s.holes--
			s.begin = min(s.begin, i)
		}
		s.slots[i] = slot[T]{id: id, value: v}
		return
	}
	if len(s.slots) == cap(s.slots) { // by half: the usual quarter copies a long stream five times
		s.slots = slices.Grow(s.slots, len(s.slots)/2)
	}
	s.slots = slices.Insert(s.slots, i, slot[T]{id: id, value: v})
	s.begin = min(s.begin, i)
}

// remove says whether the id had a value.
func (s *sorted[T]) remove(id ID) (v T, had bool) {
	i := s.from(id)
	if i == len(s.slots) || s.slots[i].id != id || s.slots[i].hole {
		return v, false
	}
	v = s.slots[i].value
	s.slots[i] = slot[T]{id: id, hole: true}
	if s.holes++; 2*s.holes > len(s.slots) {
		s.slots = slices.Clone(slices.DeleteFunc(s.slots, func(s slot[T]) bool { return s.hole }))
		s.holes, s.begin = 0, 0
	}
	for s.begin < len(s.slots) && s.slots[s.begin].hole {
		s.begin++
	}
	return v, true
}

// cut removes the values from an id on, and calls f for each.
func (s *sorted[T]) cut(from ID, f func(*T)) {
	at := s.from(from)
	for i := at; i < len(s.slots); i++ {
		if s.slots[i].hole {
			s.holes--
		} else {
			f(&s.slots[i].value)
		}
	}
	s.slots, s.begin = slices.Delete(s.slots, at, len(s.slots)), min(s.begin, at)
}

// each calls f for the values from one id to another, both included, until it says false.
func (s *sorted[T]) each(from, to ID, f func(ID, *T) bool) {
	for i := max(s.from(from), s.begin); i < len(s.slots) && s.slots[i].id.Compare(to) <= 0; i++ {
		if !s.slots[i].hole && !f(s.slots[i].id, &s.slots[i].value) {
			return
		}
	}
}

// back is each from the last to the first.
func (s *sorted[T]) back(from, to ID, f func(ID, *T) bool) {
	i := s.from(to)
	if i == len(s.slots) || s.slots[i].id != to {
		i--
	}
	for ; i >= 0 && s.slots[i].id.Compare(from) >= 0; i-- {
		if !s.slots[i].hole && !f(s.slots[i].id, &s.slots[i].value) {
			return
		}
	}
}
