package health

import (
	"runtime"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// BenchmarkStatusOfAMillionSegments measures the time to compute the cluster status, and the catalog's memory
// use, with a million sealed segments on each of three nodes.
func BenchmarkStatusOfAMillionSegments(b *testing.B) {
	const ranges, each = 100, 10_000
	nodes := make([]*catalog.Node, 3)
	replicas := make([]ident.StoreID, 3)
	for i := range nodes {
		replicas[i] = ident.StoreID{byte(i + 1)}
		nodes[i] = &catalog.Node{Store: replicas[i], Name: string('a' + rune(i))}
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	t := &catalog.Topic{Settings: catalog.DefaultSettings()}
	for i := range ranges {
		r := &catalog.Range{ID: ident.RangeID(i + 1)}
		for j := range each {
			r.Segments = append(r.Segments, catalog.SealedSegment{
				OpenSegment: catalog.OpenSegment{ID: ident.SegmentID(i*each + j + 1), Replicas: replicas},
				Seal:        catalog.Seal{Bytes: 1 << 30},
			})
		}
		t.Ranges = append(t.Ranges, r)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	missing := map[ident.SegmentID]bool{7: true}
	has := func(_ ident.StoreID, id ident.SegmentID) bool { return !missing[id] }
	everybody := func(ident.StoreID) bool { return true }
	nobody := func(ident.StoreID) bool { return false }
	for b.Loop() {
		status := []NodeStatus{{Store: replicas[0]}, {Store: replicas[1]}, {Store: replicas[2]}}
		loadsOf(status).add(t, has, 1)
		if h := topicHealth(t, nodes, everybody, nobody, has); h.UnderReplicatedSegments != 1 || status[0].Missing != 1 {
			b.Fatalf("%+v", h)
		}
	}
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/(ranges*each), "B/segment")
}
