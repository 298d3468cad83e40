package tiering

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestFenceIsForeignUnlessCatalogHasReachedIt(t *testing.T) {
	mine, other := ident.Incarnation{1}, ident.Incarnation{2}
	text := func(sequence uint64, token ident.Incarnation) string {
		return FenceText(catalog.Fence{Sequence: sequence, Token: token})
	}
	fence, heartbeats := catalog.Fence{Sequence: 10, Token: mine}, []ident.Incarnation{mine}
	for name, c := range map[string]struct {
		bucket           catalog.Bucket
		fence, heartbeat string
		want             FenceState
	}{
		"restart":                 {catalog.Bucket{Fence: fence}, text(10, mine), "", FenceCurrent},
		"original of an old copy": {catalog.Bucket{Fence: fence, Contested: true}, text(10, mine), "", FenceCurrent},
		"late write":              {catalog.Bucket{Fence: fence}, text(2, other), "", FenceBehind},
		"deleted object":          {catalog.Bucket{Fence: fence, Heartbeats: heartbeats}, "", mine.String(), FenceBehind},
		"old copy":                {catalog.Bucket{Fence: fence}, text(11, other), "", FenceForeign},
		"copy that lost the race": {catalog.Bucket{Fence: fence}, text(10, other), "", FenceForeign},
		"old copy and late write": {catalog.Bucket{Fence: fence, Superseded: true}, text(10, mine), "", FenceForeign},
		"dispute":                 {catalog.Bucket{Fence: fence}, DisputedFence, "", FenceForeign},
		"copy from before fences": {catalog.Bucket{}, text(1, other), "", FenceForeign},
		"upgrade":                 {catalog.Bucket{Heartbeats: heartbeats}, "", mine.String(), FenceCurrent},
		"upgrade of an old copy":  {catalog.Bucket{Heartbeats: heartbeats}, "", other.String(), FenceForeign},
		"upgrade while contested": {catalog.Bucket{Heartbeats: heartbeats, Contested: true}, "", mine.String(), FenceForeign},
	} {
		if got := (&Env{Bucket: c.bucket}).CompareFence(c.fence, c.heartbeat); got != c.want {
			t.Errorf("%s: got state %d, want %d", name, got, c.want)
		}
	}
}
