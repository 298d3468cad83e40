package topics

import (
	"maps"
	"slices"
	"sync"
)

// rangeSet is a set of ranges that wait for a background loop.
type rangeSet struct {
	// wake is signaled when a range is added.
	wake chan struct{}

	mu     sync.Mutex
	ranges map[*Range]struct{}
}

func newRangeSet() *rangeSet {
	return &rangeSet{wake: make(chan struct{}, 1), ranges: map[*Range]struct{}{}}
}

func (s *rangeSet) add(r *Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ranges[r] = struct{}{}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// drain removes and returns all ranges.
func (s *rangeSet) drain() []*Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.Collect(maps.Keys(s.ranges))
	clear(s.ranges)
	return list
}
