package planner

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestLaterSegmentsProveAgeButClockStepDoesNot(t *testing.T) {
	for _, c := range []struct {
		hours []time.Duration
		want  bool
	}{
		{[]time.Duration{0}, false},
		{[]time.Duration{0, 1, 2, 3, 4, 5, 6, 7}, true},
		{[]time.Duration{0, 1, 9000, 9001}, false},
		{[]time.Duration{0, 1, 3, 4, 5}, false},
	} {
		segments := make([]catalog.SealedSegment, len(c.hours))
		for i, h := range c.hours {
			segments[i].LastTime = ident.Timestamp(1).Add(h * time.Hour)
		}
		if got := Outlived(segments, 4*time.Hour, time.Hour); got != c.want {
			t.Errorf("segments sealed at hours %d: got %t", c.hours, got)
		}
	}
}
