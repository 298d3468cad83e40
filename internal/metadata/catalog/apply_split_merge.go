package catalog

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/status"
)

func (c Split) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	r, err := t.rangeToEnd(c.Ending)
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
		return Result{}, fmt.Errorf("%w: cannot split range %v %v at %016x: position is outside the key range", ErrMalformed, r.ID, r.KeyRange, uint64(c.At))
	}
	if err := c.checkCount(t); err != nil {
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
	retired, err := s.checkCanEnd(t, c.Ending)
	if err != nil {
		return Result{}, err
	}
	if c.Partitions > 0 {
		t = t.withLinks()
	}
	parent := t.must(r.ID).end(c.Ending)
	next := t.with(parent)
	child := Range{Epoch: r.Epoch + 1, Owner: r.Owner, ByLoad: r.ByLoad}
	child.KeyRange = keyspace.KeyRange{First: r.KeyRange.First, Last: c.At - 1}
	s.addChild(next, child, below, parent)
	child.KeyRange = keyspace.KeyRange{First: c.At, Last: r.KeyRange.Last}
	child.ByLoad = c.ByLoad
	s.addChild(next, child, above, parent)
	if c.Partitions > 0 {
		next.addPartition(parent)
	}
	return s.finishSplitOrMerge(next, retired), nil
}

// CheckCanSplit returns an error if the topic is partitioned or has reached its max-ranges setting.
func (t *Topic) CheckCanSplit() error {
	if err := t.CheckElastic(); err != nil {
		return err
	}
	if n := t.ActiveRanges(); n >= int(t.Settings.MaxRanges) {
		return status.NewPermanent(status.LimitReached, "topic %s has %d ranges and has reached its limit max-ranges=%d", t.Name.Short(), n, t.Settings.MaxRanges)
	}
	return nil
}

func (c Merge) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	left, err := t.rangeToEnd(c.Left)
	if err != nil {
		return Result{}, err
	}
	right, err := t.rangeToEnd(c.Right)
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
		return Result{}, fmt.Errorf("%w: cannot merge ranges %v %v and %v %v: not adjacent",
			ErrMalformed, left.ID, left.KeyRange, right.ID, right.KeyRange)
	case left.Owner != right.Owner:
		return Result{}, fmt.Errorf("%w: ranges %v and %v have different leaders", ErrConflict, left.ID, right.ID)
	}
	if err := t.CheckElastic(); err != nil {
		return Result{}, err
	}
	slots, err := slotsFor(left.Owner.Store, c.Replicas, left.Open.Replicas)
	if err != nil {
		return Result{}, err
	}
	retired, err := s.checkCanEnd(t, c.Left, c.Right)
	if err != nil {
		return Result{}, err
	}
	l, r := left.end(c.Left), right.end(c.Right)
	next := t.with(l, r)
	s.addChild(next, Range{
		KeyRange: keyspace.KeyRange{First: left.KeyRange.First, Last: right.KeyRange.Last},
		Epoch:    max(left.Epoch, right.Epoch) + 1, Owner: left.Owner, ByLoad: left.ByLoad,
	}, slots, l, r)
	return s.finishSplitOrMerge(next, retired), nil
}

// rangeToEnd returns the range that a split or merge is about to seal, after checking that the range has not
// changed since the proposer read it. A range that is already sealed is returned unchecked, because the command
// may be a duplicate of the one that sealed it.
func (t *Topic) rangeToEnd(e Ending) (*Range, error) {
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

// ended reports whether this split or merge command has already sealed the range, which makes the command a
// duplicate.
func (e *Ending) ended(r *Range) bool {
	return r.Epoch == e.Epoch && r.Version == e.Version+1 && r.End() == e.Seal.End
}

// checkCanEnd returns an error if sealing the ranges for a split or merge would exceed a catalog limit.
// Otherwise it returns the replicas of their empty open segments, which the caller must mark for deletion.
func (s *State) checkCanEnd(t *Topic, ends ...Ending) ([]Retired, error) {
	var retired []Retired
	for _, e := range ends {
		r := t.must(e.Range)
		if e.Seal.End == r.Open.Base {
			retired = s.appendRetired(retired, t.ID, r.Open)
		} else if err := r.checkSegmentLimit(MaxSegments + grantReserve); err != nil {
			return nil, err
		}
	}
	return retired, s.checkRetiredLimit(len(retired))
}

// end returns a permanently sealed copy of the range.
func (r *Range) end(e Ending) *Range {
	next := *r
	if e.Seal.End != r.Open.Base {
		// Older versions of the range may share the segment slice's backing array. Appending is safe because
		// their slices end before the new element; see rollSegment.
		next.Segments = append(next.Segments, SealedSegment{OpenSegment: *r.Open, Seal: e.Seal})
		next.LastTime = e.Seal.LastTime
	}
	next.Open = nil
	next.Version++
	return &next
}

// addChild adds to the topic a range that results from splitting or merging the given parent ranges, and opens
// its first segment. The topic and the parents are modified, so they must be private copies. The caller sets
// the child's key range, owner and epoch. The epoch must exceed the parents' epochs, so that key versions keep
// increasing across splits and merges (K1). The child's append times continue from the latest append time of
// its parents.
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
	s.rangeTopics[child.ID] = t.ID
	t.Ranges = append(t.Ranges, &child)
}

// finishSplitOrMerge stores the updated topic, drops its oldest emptied ranges if there are too many, and marks
// the given segment replicas for deletion.
func (s *State) finishSplitOrMerge(t *Topic, retired []Retired) Result {
	s.prune(t)
	s.retire(retired)
	s.put(t)
	return Result{Topic: t, Retired: retired}
}

// prune drops the oldest sealed ranges from the topic while there are more than MaxStubs. It drops only ranges
// that have no records left, belong to no partition, and whose parents are already dropped. A reader whose cursor points into a dropped
// range is told that it missed an unknown number of records (S2). t must be a private copy.
func (s *State) prune(t *Topic) {
	over := len(t.Ranges) - t.ActiveRanges() - MaxStubs
	for i := 0; i < len(t.Ranges) && over > 0; {
		r := t.Ranges[i]
		if !r.Sealed() || len(r.Segments) > 0 || len(r.Parents) > 0 || r.Link != nil {
			i++
			continue
		}
		delete(s.rangeTopics, r.ID)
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
