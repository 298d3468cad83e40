package catalog

import (
	"fmt"
	"slices"
)

func (c AssignReplicas) apply(s *State) (Result, error) {
	if err := checkSlots(c.After); err != nil {
		return Result{}, fmt.Errorf("%w: replicas of %v: %w", ErrMalformed, c.Segment, err)
	}
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	r, ok := t.Range(c.Range)
	if !ok {
		return Result{}, fmt.Errorf("%w: topic %s has no range %v", ErrConflict, t.Name, c.Range)
	}
	i := slices.IndexFunc(r.Segments, func(g SealedSegment) bool { return g.ID == c.Segment })
	switch {
	case i < 0:
		return Result{}, fmt.Errorf("%w: range %v has no sealed segment %v", ErrConflict, r.ID, c.Segment)
	case slices.Equal(r.Segments[i].Replicas, c.After):
		return Result{Repeated: true, Topic: t}, nil
	case r.Segments[i].Released():
		return Result{}, fmt.Errorf("%w: segment %v is stored only in the bucket", ErrConflict, c.Segment)
	case !slices.Equal(r.Segments[i].Replicas, c.Before):
		return Result{}, fmt.Errorf("%w: the replicas of segment %v have changed", ErrConflict, c.Segment)
	}
	for _, store := range c.After {
		if _, leaves := s.retired[retiredCopy{c.Segment, store}]; leaves {
			return Result{}, fmt.Errorf("%w: store %v has not yet deleted its old replica of segment %v", ErrConflict, store, c.Segment)
		}
	}
	var retired []Retired
	for _, store := range c.Before {
		if !store.IsZero() && !slices.Contains(c.After, store) && !s.lost(store) {
			retired = append(retired, Retired{Segment: c.Segment, Topic: t.ID, Store: store})
		}
	}
	if len(retired) > 0 {
		// A command that removes a live replica must not also add one. Every remaining store must already have
		// been a replica, so that it has had the chance to copy the whole segment.
		for _, store := range c.After {
			if !slices.Contains(c.Before, store) {
				return Result{}, fmt.Errorf("%w: cannot add store %v to segment %v and remove a live replica in one command: add it first", ErrMalformed, store, c.Segment)
			}
		}
		if err := s.checkRetiredLimit(len(retired)); err != nil {
			return Result{}, err
		}
		s.retire(retired)
	}
	next := *r
	next.Segments = slices.Clone(r.Segments)
	next.Segments[i].Replicas = slices.Clone(c.After)
	t = t.with(&next)
	s.put(t)
	return Result{Topic: t, Retired: retired}, nil
}
