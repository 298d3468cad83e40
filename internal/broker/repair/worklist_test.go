package repair

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

func TestWorklistHoldsOnlyChangedAndUnfinishedRanges(t *testing.T) {
	sealed := func(id ident.RangeID) *catalog.Range {
		return &catalog.Range{ID: id, Segments: make([]catalog.SealedSegment, 1)}
	}
	topic := func(replicas uint8, ranges ...*catalog.Range) []*catalog.Topic {
		return []*catalog.Topic{{ID: ident.TopicID{1}, Settings: catalog.Settings{Replicas: replicas}, Ranges: ranges}}
	}
	one, two, rolled, empty := sealed(1), sealed(2), sealed(2), &catalog.Range{ID: 3}
	var w worklist
	for _, step := range []struct {
		name       string
		delta      controlplane.Delta
		want, done []ident.RangeID
	}{
		{"first pass", controlplane.Delta{All: true, Topics: topic(1, one, two, empty)}, []ident.RangeID{1, 2}, []ident.RangeID{2}},
		{"no change", controlplane.Delta{}, []ident.RangeID{1}, nil},
		{"other range changed", controlplane.Delta{Topics: topic(1, one, two)}, []ident.RangeID{1}, []ident.RangeID{1}},
		{"roll", controlplane.Delta{Topics: topic(1, one, rolled)}, []ident.RangeID{2}, []ident.RangeID{2}},
		{"idle", controlplane.Delta{}, nil, nil},
		{"settings", controlplane.Delta{Topics: topic(3, one, rolled)}, []ident.RangeID{1, 2}, nil},
		{"range dropped", controlplane.Delta{Topics: topic(3, rolled)}, []ident.RangeID{2}, nil},
		{"topic deleted", controlplane.Delta{Deleted: []ident.TopicID{{1}}}, nil, nil},
	} {
		var got []ident.RangeID
		for _, x := range w.update(step.delta) {
			if got = append(got, x.rng.ID); slices.Contains(step.done, x.rng.ID) {
				w.done(x)
			}
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("%s: pending ranges are %v, want %v", step.name, got, step.want)
		}
	}
	if len(w.seen) > 0 {
		t.Error("a deleted topic is still remembered")
	}
}
