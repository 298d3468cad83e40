package catalog

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
)

// MaxFloors limits the number of ranges in one RaiseFloors command, so that it stays within the maximum command
// size.
const MaxFloors = 1_000

// Floor is an offset of a range below which readers get no records, even if the records are still stored.
type Floor struct {
	Offset ident.Offset
	// UserBefore is the number of user records in the range before Offset.
	UserBefore uint64
}

// First returns the first offset that readers may read. That is the range's first retained offset, or a higher
// one if an operator has removed records with RaiseFloors.
func (r *Range) First() Floor {
	if r.Floor.Offset > r.Start {
		return r.Floor
	}
	return Floor{r.Start, r.UserBefore}
}

// RaiseFloors hides the oldest records of a log topic from readers, by raising the floor (the first readable
// offset) of some of its ranges. It deletes no segment, because the leaders may still need them to recover the
// producer state; a later Trim does that. A floor must lie within the sealed segments. The tail of an open
// segment can be lost if the topic does not sync every write, and a floor inside it would then hide the new
// records that reuse its offsets. Floors never move down, which makes the command idempotent.
type RaiseFloors struct {
	Topic ident.TopicID
	// Floors holds the new first readable offset of each range. It has at most MaxFloors entries, sorted by
	// range. Ranges that the topic no longer lists are ignored.
	Floors []RangeFloor
}

// RangeFloor is the new first readable offset of one range.
type RangeFloor struct {
	Range ident.RangeID
	Floor
}

func (c RaiseFloors) apply(s *State) (Result, error) {
	if len(c.Floors) > MaxFloors {
		return Result{}, fmt.Errorf("%w: cannot trim %d ranges in one command, maximum is %d", ErrMalformed, len(c.Floors), MaxFloors)
	}
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	if t.Type != Log {
		return Result{}, fmt.Errorf("%w: %v topic %s cannot be trimmed", ErrMalformed, t.Type, t.Name)
	}
	var raised []*Range
	for i, f := range c.Floors {
		if i > 0 && f.Range <= c.Floors[i-1].Range || f.UserBefore > uint64(f.Offset) {
			return Result{}, fmt.Errorf("%w: cannot trim to %+v: ranges must be sorted and distinct, and the record count must not exceed the offset", ErrMalformed, f)
		}
		r, ok := t.Range(f.Range)
		if !ok || f.Offset <= r.Floor.Offset {
			continue
		}
		if f.Offset > r.End() {
			return Result{}, fmt.Errorf("%w: cannot trim range %v: its sealed segments end at offset %d, before the requested offset %d", ErrConflict, r.ID, r.End(), f.Offset)
		}
		next := *r
		next.Floor = f.Floor
		raised = append(raised, &next)
	}
	if len(raised) == 0 {
		return Result{Repeated: true, Topic: t}, nil
	}
	t = t.with(raised...)
	s.put(t)
	return Result{Topic: t}, nil
}
