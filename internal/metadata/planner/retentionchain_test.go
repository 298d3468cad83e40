package planner

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestPartitionKeepsOneShareAcrossItsRanges(t *testing.T) {
	// Partition 0 has the ranges 1 and 2. Each range has two segments, and the newest range is far above the limit.
	info := &catalog.Topic{Settings: catalog.Settings{Partitions: 2}}
	for i, bytes := range []uint64{40, 10, 1000} {
		r := &catalog.Range{ID: ident.RangeID(i + 1), Link: &catalog.PartitionLink{Partition: uint32(i / 2)}}
		if i > 0 {
			r.Parents, r.Open = []ident.RangeID{1}, new(catalog.OpenSegment)
		}
		for id := 2*i + 1; id <= 2*i+2; id++ {
			r.Segments = append(r.Segments, catalog.SealedSegment{
				OpenSegment: catalog.OpenSegment{ID: ident.SegmentID(id)}, Seal: catalog.Seal{Bytes: bytes, LastTime: ident.Timestamp(id)},
			})
		}
		info.Ranges = append(info.Ranges, r)
	}
	size := func(r *catalog.Range) uint64 { return 2 * r.Segments[0].Bytes }
	for share, want := range map[uint64][]Expiry{70: {{3, 5}}, 50: {{1, 1}, {3, 5}}, 10: {{1, 2}, {2, 3}, {3, 5}}} {
		if got := Expired(info, catalog.Settings{RetentionBytes: 2 * share}, size, nil); !slices.Equal(got, want) {
			t.Errorf("with a share of %d: got %v, want %v", share, got, want)
		}
	}
}
