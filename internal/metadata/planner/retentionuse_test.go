package planner

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestRetentionUseNamesDecidingSetting(t *testing.T) {
	const second = ident.Timestamp(1_000_000)
	r := &catalog.Range{Segments: make([]catalog.SealedSegment, 3)}
	for i := range r.Segments {
		r.Segments[i].Bytes, r.Segments[i].LastTime = 100, ident.Timestamp(10*(i+1))*second
	}
	// The record is 25 s old and in the second segment, which 150 bytes follow.
	for want, s := range map[RetentionUse]catalog.Settings{
		{}:                            {RetentionHoldBytes: 1},
		{"retention-age", 0.5}:        {RetentionAge: 50 * time.Second, RetentionBytes: 1000},
		{"retention-bytes", 0.75}:     {RetentionAge: 50 * time.Second, RetentionBytes: 200},
		{"retention-hold-bytes", 0.1}: {RetentionAge: time.Second, RetentionHoldBytes: 1500},
		{"retention-age", 0.25}:       {RetentionAge: 100 * time.Second, RetentionHoldBytes: 1},
	} {
		if got := RetentionUseAt(&catalog.Topic{Settings: s, Ranges: []*catalog.Range{r}}, 15*second, 40*second, withOpenBytes(50)); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestRetentionUseNeedsBothShareAndLimit(t *testing.T) {
	for want, info := range map[float64]*catalog.Topic{
		0.125: partitionsWith(nil, []int{5, 6}),                     // a quarter of its share, but there is room to borrow
		0.25:  partitionsWith([]int{1, 2, 3, 4}, []int{5, 6}),       // the older segments leave no room
		0.875: partitionsWith([]int{1, 2, 3}, []int{5, 6, 7, 8, 9}), // all of its share, and most of the limit
	} {
		info.Settings.RetentionBytes = 800
		if got := RetentionUseAt(info, 5, 0, withOpenBytes(0)); got.Fraction != want {
			t.Errorf("got %v, want %v", got.Fraction, want)
		}
	}
}
