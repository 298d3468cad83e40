package cursors

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestReachedComparesEveryKeyRange(t *testing.T) {
	whole := func(offset ident.Offset) Cursor {
		return tile(nil, func(int) Place { return Place{Range: 1, Epoch: 1, Offset: offset} })
	}
	halved := func(a, b ident.Offset) Cursor {
		return tile(halves(2), func(i int) Place {
			return Place{Range: ident.RangeID(2 + i), Epoch: ident.Epoch(5 + i), Offset: []ident.Offset{a, b}[i]}
		})
	}
	other := whole(5)
	other.Topic[0]++
	for _, test := range []struct {
		name    string
		at, end Cursor
		want    bool
	}{
		{"before", whole(4), whole(5), false},
		{"at", whole(5), whole(5), true},
		{"beyond", whole(6), whole(5), true},
		{"one key range before", halved(7, 4), halved(5, 5), false},
		{"both key ranges at", halved(5, 5), halved(5, 5), true},
		{"in the children of the end", halved(0, 0), whole(5), true},
		{"in the parent of the end", whole(9), halved(0, 0), false},
		{"another topic", other, whole(5), false},
	} {
		if got := test.at.Reached(test.end); got != test.want {
			t.Errorf("%s: %v, want %v", test.name, got, test.want)
		}
	}
}

// If a read starts in the children of the range where the broker places the end, Later must choose the
// children.
func TestLaterPicksLaterPlacePerKeyRange(t *testing.T) {
	parent := tile(nil, func(int) Place { return Place{Range: 1, Epoch: 1, Offset: 9} })
	children := tile(halves(2), func(i int) Place { return Place{Range: ident.RangeID(2 + i), Epoch: 2, Offset: ident.Offset(i)} })
	for _, got := range []Cursor{parent.Later(children), children.Later(parent)} {
		if got.Encode() != children.Encode() {
			t.Errorf("%+v", got)
		}
	}
}

// A reader does not wait for unsynced records that were lost in a crash, because records of a later epoch have
// replaced them.
func TestLostEndCountsAsReached(t *testing.T) {
	at := func(epoch ident.Epoch, offset ident.Offset) Cursor {
		return tile(nil, func(int) Place { return Place{Range: 1, Epoch: epoch, Offset: offset} })
	}
	if !at(2, 80).Reached(at(1, 100)) || at(1, 80).Reached(at(1, 100)) {
		t.Error("Reached compared offsets across a lost epoch")
	}
}
