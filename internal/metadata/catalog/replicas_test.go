package catalog

import (
	"errors"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

// Lost replicas of a sealed segment can be replaced. A live replica can be removed only by a command that adds
// no new one.
func TestReplicasAreReplaced(t *testing.T) {
	s := example(t)
	g := topic(s, 1).Ranges[0].Segments[0]
	third := identity(0xd3)
	assign := AssignReplicas{Topic: identity(1), Range: 1, Segment: g.ID, Before: g.Replicas, After: []ident.StoreID{third}}
	if err := refuse(t, s, assign); !errors.Is(err, ErrMalformed) {
		t.Errorf("removing a live replica = %v, want ErrMalformed", err)
	}
	assign.After = []ident.StoreID{g.Replicas[0], third}
	if res := apply(t, s, assign); res.Repeated || !topic(s, 1).Ranges[0].Segments[0].On(third) {
		t.Errorf("%+v", res)
	}
	if res := apply(t, s, assign); !res.Repeated {
		t.Error("retry was not reported as Repeated")
	}
	assign.After = []ident.StoreID{g.Replicas[0]}
	if err := refuse(t, s, assign); !errors.Is(err, ErrConflict) {
		t.Errorf("assignment based on stale replicas = %v, want ErrConflict", err)
	}

	both := []ident.StoreID{g.Replicas[0], third}
	leave := AssignReplicas{Topic: identity(1), Range: 1, Segment: g.ID, Before: both, After: []ident.StoreID{third}}
	gone := Retired{Segment: g.ID, Topic: identity(1), Store: g.Replicas[0]}
	if res := apply(t, s, leave); len(res.Retired) != 1 || res.Retired[0] != gone {
		t.Errorf("Retired = %+v, want the first store's replica", res.Retired)
	}
	back := AssignReplicas{Topic: identity(1), Range: 1, Segment: g.ID, Before: leave.After, After: both}
	if err := refuse(t, s, back); !errors.Is(err, ErrConflict) {
		t.Errorf("assigning a segment to a store that is about to delete it = %v, want ErrConflict", err)
	}
	apply(t, s, ConfirmRetired{[]Retired{gone}})
	apply(t, s, back)
	conflict(t, s, ConfirmRetired{[]Retired{gone}}) // a late duplicate
}
