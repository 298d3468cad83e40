package catalog

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/status"
)

func (c Split) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	r, err := t.ending(c.Ending)
	if err != nil {
		return Result{}, err
	}
	if r.Sealed() {
		if c.Ending.ended(r) && len(r.Children) == 2 && t.must(r.Children[1]).KeyRange.First == c.At {
			return Result{Repeated: true, Topic: t}, nil
		}
		return Result{}, fmt.Errorf("%w: range %v is sealed", ErrConflict, r.ID)
	}
	if c.At <= r.KeyRange.First || c.At > r.KeyRange.Last {
		return Result{}, fmt.Errorf("%w: split of %v %v at %016x", ErrMalformed, r.ID, r.KeyRange, uint64(c.At))
	}
	if err := t.RoomToSplit(); err != nil {
		return Result{}, err
	}
	below, err := slotsFor(r.Owner.Store, c.Below, r.Open.Replicas)
	if err != nil {
		return Result{}, err
	}
	above, err := slotsFor(r.Owner.Store, c.Above, below)
	if err != nil {
		return Result{}, err
	}
	retired, err := s.endable(t, c.Ending)
	if err != nil {
		return Result{}, err
	}
	parent := r.end(c.Ending)
	next := t.with(parent)
	child := Range{Epoch: r.Epoch + 1, Owner: r.Owner, ByLoad: r.ByLoad}
	child.KeyRange = keyspace.KeyRange{First: r.KeyRange.First, Last: c.At - 1}
	s.addChild(next, child, below, parent)
	child.KeyRange = keyspace.KeyRange{First: c.At, Last: r.KeyRange.Last}
	child.ByLoad = c.ByLoad
	s.addChild(next, child, above, parent)
	return s.reshaped(next, retired), nil
}

// RoomToSplit is why the topic may not have one more range, or nil.
func (t *Topic) RoomToSplit() error {
	if n := t.ActiveRanges(); n >= int(t.Settings.MaxRanges) {
		return status.NewPermanent(status.LimitReached, "topic %s has %d ranges, and max-ranges=%d", t.Name.Short(), n, t.Settings.MaxRanges)
	}
	return nil
}

func (c Merge) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	left, err := t.ending(c.Left)
	if err != nil {
		return Result{}, err
	}
	right, err := t.ending(c.Right)
	if err != nil {
		return Result{}, err
	}
	switch {
	case left.Sealed() && right.Sealed() && c.Left.ended(left) && c.Right.ended(right) &&
		len(left.Children) == 1 && slices.Equal(left.Children, right.Children):
		return Result{Repeated: true, Topic: t}, nil
	case left.Sealed() || right.Sealed():
		return Result{}, fmt.Errorf("%w: range %v or %v is sealed", ErrConflict, left.ID, right.ID)
	case left.KeyRange.Last+1 != right.KeyRange.First || right.KeyRange.First == 0:
		return Result{}, fmt.Errorf("%w: merge of %v %v and %v %v, which are no neighbours",
			ErrMalformed, left.ID, left.KeyRange, right.ID, right.KeyRange)
	case left.Owner != right.Owner:
		return Result{}, fmt.Errorf("%w: ranges %v and %v are not under one leader", ErrConflict, left.ID, right.ID)
	}
	slots, err := slotsFor(left.Owner.Store, c.Replicas, left.Open.Replicas)
	if err != nil {
		return Result{}, err
	}
	retired, err := s.endable(t, c.Left, c.Right)
	if err != nil {
		return Result{}, err
	}
	l, r := left.end(c.Left), right.end(c.Right)
	next := t.with(l, r)
	s.addChild(next, Range{
		KeyRange: keyspace.KeyRange{First: left.KeyRange.First, Last: right.KeyRange.Last},
		Epoch:    max(left.Epoch, right.Epoch) + 1, Owner: left.Owner, ByLoad: left.ByLoad,
	}, slots, l, r)
	return s.reshaped(next, retired), nil
}

// ending finds the range that e is of. One that is sealed already may have been
// by the same command; one that is open is compared.
func (t *Topic) ending(e Ending) (*Range, error) {
	r, ok := t.Range(e.Range)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: topic %s has no range %v", ErrConflict, t.Name, e.Range)
	case r.Sealed():
		return r, nil
	}
	if err := r.compare(e.Epoch, e.Version, e.Open); err != nil {
		return nil, err
	}
	return r, r.checkSeal(e.Seal)
}

// ended says whether it was e that sealed the range for ever.
func (e *Ending) ended(r *Range) bool {
	return r.Epoch == e.Epoch && r.Version == e.Version+1 && r.End() == e.Seal.End
}

// endable says whether there is room to end the ranges, and which segments are
// retired because they are empty.
func (s *State) endable(t *Topic, ends ...Ending) ([]Retired, error) {
	var retired []Retired
	for _, e := range ends {
		r := t.must(e.Range)
		if e.Seal.End == r.Open.Base {
			retired = s.appendRetired(retired, t.ID, r.Open)
		} else if err := r.roomToSeal(MaxSegments + grantReserve); err != nil {
			return nil, err
		}
	}
	return retired, s.roomToRetire(len(retired))
}

// end is a copy of the range that takes no more appends.
func (r *Range) end(e Ending) *Range {
	next := *r
	if e.Seal.End != r.Open.Base {
		// See succeed for the array behind.
		next.Segments = append(next.Segments, SealedSegment{*r.Open, e.Seal})
		next.LastTime = e.Seal.LastTime
	}
	next.Open = nil
	next.Version++
	return &next
}

// addChild gives t a range that continues its parents: both are copies that
// nobody has seen. The child comes with its key range, its owner, and an epoch above
// its parents', so that versions grow along the lineage (K1). Its clock goes on
// where theirs ended.
func (s *State) addChild(t *Topic, child Range, slots []ident.StoreID, parents ...*Range) {
	child.ID, child.Version = s.nextRange, 1
	child.Open = &OpenSegment{ID: s.nextSegment, Epoch: child.Epoch, Replicas: slots}
	for _, p := range parents {
		child.Parents = append(child.Parents, p.ID)
		child.LastTime = max(child.LastTime, p.LastTime)
		p.Children = append(slices.Clip(p.Children), child.ID)
	}
	s.nextRange = ownID(s, s.nextRange+1)
	s.nextSegment = ownID(s, s.nextSegment+1)
	s.homes[child.ID] = t.ID
	t.Ranges = append(t.Ranges, &child)
}

// reshaped puts a topic with other ranges in its place.
func (s *State) reshaped(t *Topic, retired []Retired) Result {
	s.prune(t)
	s.retire(retired)
	s.put(t)
	return Result{Topic: t, Retired: retired}
}

// prune forgets the oldest sealed ranges over MaxStubs whose records, and whose
// parents, are gone. A cursor into one of them continues with a gap of which
// nobody knows the count (S2). t is a copy that nobody has seen.
func (s *State) prune(t *Topic) {
	over := len(t.Ranges) - t.ActiveRanges() - MaxStubs
	for i := 0; i < len(t.Ranges) && over > 0; {
		r := t.Ranges[i]
		if !r.Sealed() || len(r.Segments) > 0 || len(r.Parents) > 0 {
			i++
			continue
		}
		delete(s.homes, r.ID)
		t.Ranges = slices.Delete(t.Ranges, i, i+1)
		over--
		for _, id := range r.Children {
			at, _ := t.find(id)
			child := *t.Ranges[at]
			child.Parents = slices.DeleteFunc(slices.Clone(child.Parents), func(p ident.RangeID) bool { return p == r.ID })
			t.Ranges[at] = &child
		}
	}
}
