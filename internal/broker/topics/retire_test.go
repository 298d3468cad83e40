package topics

import (
	"slices"
	"sync"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestSplitAndDeletedRangesAreRetired(t *testing.T) {
	b := newManager(t)
	var retired sync.Map
	b.cfg.RangeRetired = func(r *Range) { retired.Store(r, r.Retired()) }
	isRetired := func(r *Range) bool {
		flagged, _ := retired.Load(r)
		return flagged == true
	}
	if _, err := b.Admin().CreateTopic(t.Context(), "t", catalog.Log, nil); err != nil {
		t.Fatal(err)
	}
	topic, err := b.Lookup("t")
	if err != nil {
		t.Fatal(err)
	}
	parent := topic.ActiveRanges()[0]
	if err := b.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
		t.Fatal(err)
	}
	children := topic.ActiveRanges()
	if !isRetired(parent) || slices.ContainsFunc(children, (*Range).Retired) {
		t.Fatal("a split must retire the parent, and only the parent")
	}
	if err := b.Admin().DeleteTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	if !isRetired(children[0]) || !isRetired(children[1]) {
		t.Fatal("the ranges of a deleted topic are not retired")
	}
}
