package cursors

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// merged returns a graph in which two halves were merged into one active range.
func merged() *Graph {
	return &Graph{Next: 4, Ranges: []Range{
		{ID: 1, KeyRange: halved(0), First: 1, End: 10, Sealed: true, Children: []ident.RangeID{3}},
		{ID: 2, KeyRange: halved(1), First: 1, End: 10, Sealed: true, Children: []ident.RangeID{3}},
		{ID: 3, KeyRange: keyspace.Full(), First: 7},
	}}
}

func halved(i int) keyspace.KeyRange {
	return []keyspace.KeyRange{{Last: 1<<63 - 1}, {First: 1 << 63, Last: ^ident.Position(0)}}[i]
}

// Two readers reach the start of a merged range, one before and one after its first epoch ended without
// records. Their entries must merge, so that a reader of both covers the whole range.
func TestPlacesBeforeFirstRecordMergeAcrossEpochs(t *testing.T) {
	c := tile(halves(2), func(i int) Place { return Place{Range: 3, Epoch: ident.Epoch(5 + i)} })
	f, err := merged().Normalize(c)
	if err != nil || len(f.Entries) != 1 || f.Entries[0].Place != (Place{Range: 3, Epoch: 5}) {
		t.Errorf("%+v, %v", f, err)
	}
}

func TestPartsSelectsNextRead(t *testing.T) {
	both := func(a, b Place) Cursor { return tile(halves(2), func(i int) Place { return []Place{a, b}[i] }) }
	for _, test := range []struct {
		name string
		at   Cursor
		want []Part
	}{
		{"the parent that is left", both(Place{Range: 1, Offset: 4}, Place{Range: 3}), []Part{{Entry: 0, Whole: true}}},
		{"what one half is behind", both(Place{Range: 3, Offset: 9}, Place{Range: 3, Offset: 4}), []Part{{Entry: 1, Until: 9}}},
		{"half of a range", both(Place{}, Place{Range: 3, Offset: 4}), []Part{{Entry: 1}}},
		{"parts that somebody else parts", tile(halves(4), func(i int) Place {
			return Place{Range: 3 * ident.RangeID((i+1)%2)}
		}), []Part{{Entry: 0, More: []int{2}}}},
	} {
		if got := merged().Parts(&test.at); !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: %+v, want %+v", test.name, got, test.want)
		}
	}
}

// However a range is divided, each record belongs to one of its parts.
func TestPositionStaysWithinRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := rapid.Uint64().Draw(t, "a"), rapid.Uint64().Draw(t, "b")
		keyRange := keyspace.KeyRange{First: ident.Position(min(a, b)), Last: ident.Position(max(a, b))}
		key := rapid.SliceOfN(rapid.Byte(), 0, 9).Draw(t, "key")
		if rapid.Bool().Draw(t, "keyless") {
			key = nil
		}
		at := Position(keyRange, key, ident.Offset(rapid.Uint64().Draw(t, "offset")))
		if own := keyspace.PositionOf(key); !keyRange.Contains(at) || key != nil && keyRange.Contains(own) && at != own {
			t.Fatalf("position %x in %v", at, keyRange)
		}
	})
}

// Stored cursors depend on the positions of keyless records, so those must never change.
func TestPositionsOfKeylessRecordsNeverChange(t *testing.T) {
	var upper int
	for offset := range ident.Offset(1000) {
		if Position(keyspace.Full(), nil, offset) >= 1<<63 {
			upper++
		}
	}
	if upper < 450 || upper > 550 {
		t.Errorf("upper half got %d of 1000 keyless records, want 450 to 550", upper)
	}
	got := []ident.Position{Position(keyspace.Full(), nil, 1), Position(halved(1), nil, 1), Position(keyspace.KeyRange{First: 10, Last: 19}, nil, 7)}
	if want := []ident.Position{0x2fbc593564db792e, 0x97de2c9ab26dbc97, 15}; !reflect.DeepEqual(got, want) {
		t.Errorf("%#x, want %#x", got, want)
	}
}
