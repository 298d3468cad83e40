package rewriteplan

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

func TestNextPurge(t *testing.T) {
	const size = 10_000
	for name, tc := range map[string]struct {
		// The partition has a replacement, another sealed segment and the open one. The spans are adjacent.
		first, spans, length, stable int64
		age                          time.Duration
		replace, seal                bool
	}{
		"few and young":          {size, manySpans, 1, 3 * size, time.Minute, false, false},
		"old":                    {size, 1, 1, 3 * size, purgeAge, true, false},
		"old and open":           {2 * size, 1, 1, 3 * size, purgeAge, false, true},
		"half aborted":           {size, 1, size / 2, 3 * size, time.Minute, true, false},
		"many":                   {size, manySpans + 1, 1, 3 * size, 0, true, false},
		"many and open":          {2 * size, manySpans + 1, 1, 3 * size, 0, false, true},
		"most already purged":    {size - 10, manySpans + 1, 1, 3 * size, 0, false, false},
		"undecided":              {size, 1, 1, 2*size - 1, purgeAge, false, false},
		"behind an open one":     {2*size + 1, manySpans + 1, 1, 2 * size, purgeAge, false, false},
		"only in a replaced one": {0, 1, size, 3 * size, purgeAge, false, false},
	} {
		r := &catalog.Range{ID: 1, Replacements: 1, Open: &catalog.OpenSegment{Base: 2 * size, UserBefore: 2 * size}, Segments: []catalog.SealedSegment{
			{Seal: catalog.Seal{End: size, Users: size}, Replacement: &catalog.Replacement{}},
			{OpenSegment: catalog.OpenSegment{Base: size, UserBefore: size}, Seal: catalog.Seal{End: 2 * size, Users: size, Bytes: smallBytes}},
		}}
		var spans []kafkatxn.Span
		for i := range tc.spans {
			spans = append(spans, kafkatxn.Span{First: tc.first + i*tc.length, End: tc.first + (i+1)*tc.length})
		}
		p := Partition{
			Topic: &catalog.Topic{Ranges: []*catalog.Range{r}}, Active: r, OpenBytes: 1, Now: ident.Timestamp(tc.age.Microseconds()),
			Txns:    NewTxns(&kafkatxn.View{End: 3 * size, Stable: tc.stable, Spans: kafkatxn.NewSpans(spans)}),
			Written: func(*catalog.SealedSegment) ident.Timestamp { return 0 },
		}
		if got := p.NextPurge(); got.Seal != tc.seal || (got.Run != nil) != tc.replace || tc.replace && got.Run.Base() != size {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
