package quorum

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// After a leader steps down, the outcomes of its appends are resolved as soon as the catalog shows them, even
// if the catalog no longer lists their segment.
func TestOrphanedAppendOutcomes(t *testing.T) {
	sealed := func(id ident.SegmentID, end ident.Offset) catalog.SealedSegment {
		return catalog.SealedSegment{OpenSegment: catalog.OpenSegment{ID: id, Base: 10}, Seal: catalog.Seal{End: end}}
	}
	open := func(id ident.SegmentID) *catalog.OpenSegment { return &catalog.OpenSegment{ID: id} }
	for name, c := range map[string]struct {
		now  catalog.Range
		want []AppendOutcome // for the appends at [10, 12) and [12, 15)
	}{
		"it is open still":                {catalog.Range{Open: open(3)}, nil},
		"an older view":                   {catalog.Range{Open: open(2)}, nil},
		"it was sealed":                   {catalog.Range{Open: open(4), Segments: []catalog.SealedSegment{sealed(3, 12)}}, []AppendOutcome{Committed, Dropped}},
		"it was sealed, the range is too": {catalog.Range{Segments: []catalog.SealedSegment{sealed(3, 15)}}, []AppendOutcome{Committed, Committed}},
		"it was empty":                    {catalog.Range{Open: open(4), Start: 10}, []AppendOutcome{Dropped, Dropped}},
		"it has left the log":             {catalog.Range{Open: open(5), Start: 12}, []AppendOutcome{Lost, Dropped}},
		"so has the range":                {catalog.Range{Start: 1 << 62}, []AppendOutcome{Lost, Lost}},
	} {
		r := Range{orphans: orphans{segment: 3, entries: []orphanEntry{{1, 10, 12}, {2, 12, 15}}}}
		r.resolveOrphans(&View{Range: &c.now})
		var got []AppendOutcome
		for _, res := range r.next.Results {
			got = append(got, res.Outcome)
		}
		if len(got) != len(c.want) || len(got) > 0 && (got[0] != c.want[0] || got[1] != c.want[1]) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
