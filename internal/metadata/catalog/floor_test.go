package catalog

import (
	"errors"
	"slices"
	"testing"
)

func raiseFloor(f Floor) RaiseFloors {
	return RaiseFloors{Topic: identity(1), Floors: []RangeFloor{{1, f}}}
}

func TestFloorOnlyRisesWithinSealedSegments(t *testing.T) {
	s := example(t) // range 1 retains the sealed offsets 100 to 300
	first := func() Floor { return topic(s, 1).Ranges[0].First() }
	apply(t, s, raiseFloor(Floor{150, 148}))
	equal(t, first(), Floor{150, 148})

	if res, err := s.Apply(raiseFloor(Floor{120, 118})); err != nil || !res.Repeated {
		t.Errorf("a lower floor returned %+v, %v; want a duplicate", res, err)
	}
	if _, err := s.Apply(raiseFloor(Floor{301, 298})); !errors.Is(err, ErrConflict) {
		t.Errorf("a floor in the open segment returned %v, want a conflict", err)
	}
	if _, err := s.Apply(RaiseFloors{Topic: identity(3), Floors: []RangeFloor{{3, Floor{5, 5}}}}); !errors.Is(err, ErrMalformed) {
		t.Errorf("a floor in a cache returned %v, want ErrMalformed", err)
	}
	equal(t, first(), Floor{150, 148})

	apply(t, s, Trim{Topic: identity(1), TopicVersion: 2, Range: 1, Through: 2})
	equal(t, first(), Floor{200, 198})
}

func TestOnlyFloorsRequireSnapshotVersion8(t *testing.T) {
	s := example(t)
	equal(t, s.minVersion(), uint32(6))
	apply(t, s, raiseFloor(Floor{150, 148}))
	equal(t, s.minVersion(), uint32(8))
	if _, err := load(slices.Collect(s.snapshot(7))); err == nil {
		t.Error("version 7 snapshot with a floor was accepted")
	}
}
