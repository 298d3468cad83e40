package planner

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// minSplitPercent is the minimum share of the load, in percent, that each side of a split must receive.
const minSplitPercent = 20

// Worthwhile reports whether a split at the given position leaves at least minSplitPercent of the load on each
// side. That fails if one key carries nearly all of it. Keyless load is divided evenly.
func Worthwhile(load map[ident.Position]int, keyless int, at ident.Position) bool {
	below, above := keyless/2, keyless/2
	for p, weight := range load {
		if p < at {
			below += weight
		} else {
			above += weight
		}
	}
	return min(below, above)*100 >= minSplitPercent*(below+above)
}

// Halve returns the split position that divides the load most evenly, midway between two adjacent keys. It
// returns false if there are fewer than two keys.
func Halve(load map[ident.Position]int) (ident.Position, bool) {
	type key struct {
		at     ident.Position
		weight int
	}
	keys := make([]key, 0, len(load))
	total := 0
	for at, weight := range load {
		keys = append(keys, key{at, weight})
		total += weight
	}
	if len(keys) < 2 {
		return 0, false
	}
	slices.SortFunc(keys, func(a, b key) int { return cmp.Compare(a.at, b.at) })
	best, off, below := 1, total, 0
	for i := 1; i < len(keys); i++ {
		below += keys[i-1].weight
		if d := max(2*below-total, total-2*below); d < off {
			best, off = i, d
		}
	}
	low, high := keys[best-1].at, keys[best].at
	return low + (high-low)/2 + 1, true
}
