package archive

import (
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestOnlyLaterReplacementContinuesBackup(t *testing.T) {
	backedUp := catalog.SealedSegment{OpenSegment: catalog.OpenSegment{ID: 5, Epoch: 1}, Seal: catalog.Seal{End: 10, Digest: 7}}
	for name, tc := range map[string]struct {
		change func(*catalog.SealedSegment)
		want   bool
	}{
		"thinned":           {func(*catalog.SealedSegment) {}, true},
		"merged":            {func(g *catalog.SealedSegment) { g.End, g.Replacement.NextChain = 20, 8 }, true},
		"shorter":           {func(g *catalog.SealedSegment) { g.End = 9 }, false},
		"older":             {func(g *catalog.SealedSegment) { g.ID = 4 }, false},
		"of other records":  {func(g *catalog.SealedSegment) { g.Replacement.NextChain = 8 }, false},
		"of another epoch":  {func(g *catalog.SealedSegment) { g.End, g.Epoch = 20, 2 }, false},
		"not a replacement": {func(g *catalog.SealedSegment) { g.End, g.Replacement = 20, nil }, false},
	} {
		g := backedUp
		g.ID, g.Digest, g.Replacement = 9, 1, &catalog.Replacement{NextChain: backedUp.Digest}
		tc.change(&g)
		if got := continues(&catalog.Range{Segments: []catalog.SealedSegment{g}}, &backedUp); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
