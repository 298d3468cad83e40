package planner

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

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

// withOpenBytes returns the size function of ranges whose open segments have n bytes.
func withOpenBytes(n uint64) func(*catalog.Range) uint64 {
	return func(r *catalog.Range) uint64 { return n + totalBytes(r.Segments) }
}

func totalBytes(segments []catalog.SealedSegment) (n uint64) {
	for _, g := range segments {
		n += g.Bytes
	}
	return n
}

// partitionsWith returns a topic whose partitions have a segment of 100 bytes for each of the given times. The time is also
// the segment's ID.
func partitionsWith(times ...[]int) *catalog.Topic {
	info := &catalog.Topic{Settings: catalog.Settings{Partitions: uint32(len(times))}}
	for i, list := range times {
		r := &catalog.Range{ID: ident.RangeID(i + 1), Open: new(catalog.OpenSegment)}
		for _, at := range list {
			g := catalog.SealedSegment{Seal: catalog.Seal{Bytes: 100, LastTime: ident.Timestamp(at)}}
			g.ID = ident.SegmentID(at)
			r.Segments = append(r.Segments, g)
		}
		info.Ranges = append(info.Ranges, r)
	}
	return info
}

func TestSizeLimitLeavesEachPartitionItsShare(t *testing.T) {
	for name, c := range map[string]struct {
		quiet, busy []int
		oldBefore   ident.Timestamp
		want        []Expiry
	}{
		"quiet partition stays":      {quiet: []int{1}, busy: []int{4, 5, 6, 7, 8}, want: []Expiry{{2, 5}}},
		"busy partition borrows":     {busy: []int{4, 5, 6, 7}},
		"borrowed room is returned":  {quiet: []int{8, 9}, busy: []int{4, 5, 6, 7}, want: []Expiry{{2, 5}}},
		"oldest beyond a share goes": {quiet: []int{1, 2, 3}, busy: []int{4, 5, 6}, want: []Expiry{{1, 1}, {2, 4}}},
		"age ignores the share":      {quiet: []int{1}, busy: []int{4, 5, 6, 7, 8}, oldBefore: 2, want: []Expiry{{1, 1}, {2, 4}}},
	} {
		s := catalog.Settings{RetentionBytes: 400, RetentionAge: time.Hour}
		isOld := func(from []catalog.SealedSegment) bool { return from[0].LastTime < c.oldBefore }
		if got := Expired(partitionsWith(c.quiet, c.busy), s, withOpenBytes(0), isOld); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestPartitionedTopicStaysNearLimitAndWarnsBeforeDeleting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		times := make([][]int, rapid.IntRange(1, 5).Draw(t, "partitions"))
		for at, p := range rapid.SliceOfN(rapid.IntRange(0, len(times)-1), 0, 40).Draw(t, "rolls") {
			times[p] = append(times[p], at+1)
		}
		info, open := partitionsWith(times...), rapid.Uint64Range(0, 99).Draw(t, "open")
		limit, size := rapid.Uint64Range(1, 3000).Draw(t, "limit"), withOpenBytes(open)
		info.Settings.RetentionBytes = limit
		var before, deleted uint64
		for _, r := range info.Ranges {
			before += size(r)
		}
		for _, x := range Expired(info, info.Settings, size, nil) {
			r := info.Ranges[x.Range-1]
			last, _ := r.FindSegment(x.Through)
			gone := totalBytes(r.Segments[:last+1])
			if deleted += gone; (size(r)-gone)*uint64(len(times)) < limit || before-deleted < limit {
				t.Fatalf("partition %d keeps %d bytes, and the topic %d", x.Range-1, size(r)-gone, before-deleted)
			}
			if use := RetentionUseAt(info, r.Segments[last].LastTime, 0, size); use.Fraction < 1 {
				t.Fatalf("segment %v expires, but its use is %v", x.Through, use)
			}
		}
		if most := limit + 100*uint64(len(times)); before-deleted > most {
			t.Fatalf("the topic keeps %d bytes, want at most %d", before-deleted, most)
		}
	})
}
