package cursors

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/keyspace"
)

// However many gaps a reader crosses, its cursor stays small and still covers every missed record.
func TestCursorCoversAllGapsAndStaysSmall(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := tile(halves(rapid.SampledFrom([]int{1, 2, 4}).Draw(t, "entries")), func(int) Place { return Place{Range: 1} })
		var all []Gap
		for range rapid.IntRange(0, 40).Draw(t, "gaps") {
			all = append(all, drawGap(t))
			c.CrossGap(all[len(all)-1])
		}
		if len(c.Gaps) > 4*len(c.Entries) {
			t.Fatalf("%d gaps in a cursor of %d entries", len(c.Gaps), len(c.Entries))
		}
		if _, err := Decode(c.Encode()); err != nil {
			t.Fatal(err)
		}
		for _, g := range all {
			known := false
			for _, h := range c.Gaps {
				known = known || covers(h, g)
			}
			if !known {
				t.Fatalf("gap %+v is missing from %+v", g, c.Gaps)
			}
		}
	})
}

func covers(h, g Gap) bool {
	both, ok := h.KeyRange.Intersect(g.KeyRange)
	early := h.Epoch < g.Epoch || h.Epoch == g.Epoch && h.Offset <= g.Offset
	late := h.ToEpoch > g.ToEpoch || h.ToEpoch == g.ToEpoch && h.ToOffset >= g.ToOffset
	return ok && both == g.KeyRange && early && late && h.To >= g.To
}

func TestGapRequiresKeyRangeAndRange(t *testing.T) {
	for name, g := range map[string]Gap{"no key range": {KeyRange: keyspace.KeyRange{First: 2, Last: 1}, To: 1}, "no range": {KeyRange: keyspace.Full()}} {
		c := golden()
		if c.Gaps = []Gap{g}; c.Check() == nil {
			t.Errorf("Check accepted a gap with %s", name)
		}
	}
}
