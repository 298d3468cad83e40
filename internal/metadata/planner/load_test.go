package planner_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// A load that oscillates every minute is sometimes busy but never quiet for long, so its splits are not undone.
func TestOscillatingLoadIsNeverQuietForLong(t *testing.T) {
	var l planner.Load
	written, mostBusy, mostQuiet := uint64(0), 0, 0
	for look := range 600 {
		now := time.Duration(look+1) * 5 * time.Second
		if (look/12)%2 == 0 {
			written += 5 * 1000
		}
		l = l.Next(now, planner.Totals{Bytes: written}, 900)
		mostBusy, mostQuiet = max(mostBusy, l.Busy), max(mostQuiet, l.Quiet)
	}
	if mostBusy != 12 || mostQuiet != 12 {
		t.Errorf("busy for %d samples and quiet for %d, want 12", mostBusy, mostQuiet)
	}
}

// The halves of a range that was just busy enough to split do not count as quiet.
func TestHalvesAreNotQuiet(t *testing.T) {
	var whole, half planner.Load
	for look := range 3 {
		now, written := time.Duration(look+1)*time.Second, uint64(look)*1000
		whole, half = whole.Next(now, planner.Totals{Bytes: written}, 1000), half.Next(now, planner.Totals{Bytes: written / 2}, 1000)
	}
	if whole.Busy != 2 || half.Busy != 0 || half.Quiet != 0 || half.Rate != 500 {
		t.Errorf("unexpected load: whole range %+v, half %+v", whole, half)
	}
	if l := whole.Next(4*time.Second, planner.Totals{Bytes: 3000}, 0); l.Busy+l.Quiet != 0 || l.Rate != 1000 {
		t.Errorf("without a split-rate: %+v", l)
	}
}

// A range with one dominant key is not split, but one with two equally hot keys is.
func TestHotKeyIsNotWorthSplitting(t *testing.T) {
	for name, c := range map[string]struct {
		load    map[ident.Position]int
		keyless int
		want    bool
	}{
		"one key":                {map[ident.Position]int{7: 100}, 0, false},
		"one of many":            {map[ident.Position]int{3: 4, 7: 90, 9: 6}, 0, false},
		"two keys in a corner":   {map[ident.Position]int{7: 50, 8: 50}, 0, true},
		"no keys":                {nil, 100, true},
		"a key and many without": {map[ident.Position]int{7: 50}, 50, true},
		"nothing":                {nil, 0, true},
	} {
		at, ok := planner.Halve(c.load)
		if !ok {
			at = 1 << 63
		}
		if got := planner.Worthwhile(c.load, c.keyless, at); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// From any initial placement, leaders are balanced in a few steps and then stop moving.
func TestLeadersAreSpreadByLoadAndThenStay(t *testing.T) {
	const mb = 1 << 20
	for name, c := range map[string]struct {
		nodes int
		rates []uint64
		most  uint64
		steps int
	}{
		"one range":            {3, []uint64{100 * mb}, 100 * mb, 0},
		"two equal ones":       {3, []uint64{50 * mb, 50 * mb}, 50 * mb, 1},
		"six equal ones":       {3, []uint64{10 * mb, 10 * mb, 10 * mb, 10 * mb, 10 * mb, 10 * mb}, 20 * mb, 4},
		"one big, many little": {2, []uint64{40 * mb, 10 * mb, 10 * mb, 10 * mb, 10 * mb}, 40 * mb, 1},
		"one huge, two little": {3, []uint64{100 * mb, mb, mb}, 102 * mb, 0},
		"next to nothing":      {3, []uint64{1000, 1000, 1000}, 3000, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var nodes []*catalog.Node
			var stores []ident.StoreID
			for i := range c.nodes {
				store := ident.StoreID{byte(i + 1)}
				nodes, stores = append(nodes, &catalog.Node{Store: store, Process: ident.Incarnation{byte(i + 100)}}), append(stores, store)
			}
			all := make([]planner.RangeLoad, len(c.rates))
			for i, rate := range c.rates {
				all[i] = planner.RangeLoad{Rate: rate, Range: &catalog.Range{
					ID: ident.RangeID(i + 1), Owner: catalog.Owner{Store: stores[0]}, Open: &catalog.OpenSegment{Replicas: stores},
				}}
			}
			load := func(s ident.StoreID) (sum uint64) {
				for _, l := range all {
					if l.Range.Owner.Store == s {
						sum += l.Rate
					}
				}
				return sum
			}
			steps := 0
			for moved := true; moved; {
				moved = false
				for _, s := range stores {
					var led []planner.RangeLoad
					for _, l := range all {
						if l.Range.Owner.Store == s {
							led = append(led, l)
						}
					}
					move, ok := planner.Relieve(nodes, func(ident.StoreID) bool { return true }, load, led)
					if !ok {
						continue
					}
					if steps++; steps > 20 {
						t.Fatal("did not converge in 20 steps")
					}
					move.Range.Owner, moved = move.To, true
				}
			}
			most := uint64(0)
			for _, s := range stores {
				most = max(most, load(s))
			}
			if steps != c.steps || most != c.most {
				t.Errorf("%d steps and at most %s a second on a node, want %d and %s", steps, fmt.Sprint(most), c.steps, fmt.Sprint(c.most))
			}
		})
	}
}
