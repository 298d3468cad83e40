package cursors

import (
	"reflect"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// The cost of Share must be about linear in the number of key ranges. A queue calls it on every poll, with up
// to 500 lagging keys.
func TestShareCostIsLinearInKeyRanges(t *testing.T) {
	allocations := func(n int) float64 {
		at := Cursor{Topic: topic}
		var odd []keyspace.KeyRange
		width := ^ident.Position(0)/ident.Position(2*n) + 1
		for i := range 2 * n {
			keyRange := keyspace.KeyRange{First: ident.Position(i) * width, Last: ident.Position(i+1)*width - 1}
			at.Entries = append(at.Entries, Entry{keyRange, Place{Range: 1, Offset: ident.Offset(i)}})
			if i%2 == 1 {
				odd = append(odd, keyRange)
			}
		}
		return testing.AllocsPerRun(1, func() {
			if share := at.Share(odd); !reflect.DeepEqual(at.With(share), at) || !reflect.DeepEqual(share.KeyRanges(), odd) {
				t.Errorf("a share of %d key ranges does not fit into its cursor", n)
			}
		})
	}
	if few, many := allocations(8), allocations(512); many > 2*64*few {
		t.Errorf("a share of 8 key ranges takes %v allocations, and one of 512 takes %v", few, many)
	}
}
