package producers

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

func TestPartsFollowEarlierBatchesOfTheirPartitions(t *testing.T) {
	var p Predecessors
	for _, c := range []struct {
		floor, prev uint64
		ends        []PartEnd
		want        []uint64
	}{
		{0, 0, []PartEnd{{0, 1}, {1, 3}}, []uint64{0, 0}},
		{0, 3, []PartEnd{{1, 4}, {2, 5}}, []uint64{3, 0}},
		{0, 5, []PartEnd{{0, 6}, {1, 7}, {3, 8}}, []uint64{1, 4, 0}},
		{3, 5, []PartEnd{{0, 6}, {1, 7}, {3, 8}}, []uint64{3, 4, 3}}, // a retry
		{3, 10, []PartEnd{{0, 11}}, nil},                             // its predecessor went to another broker
		{10, 10, []PartEnd{{0, 11}}, []uint64{10}},
	} {
		got, ok := p.Link(Stream{}, &batch.Producer{Floor: c.floor, Prev: c.prev}, c.ends, 1)
		if ok != (c.want != nil) || !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v, %v", c, got, ok)
		}
	}
}

func TestPredecessorsAreLimitedAndExpire(t *testing.T) {
	var p Predecessors
	for session := range uint64(maxPredecessors) {
		if p.Link(Stream{Session: session}, &batch.Producer{}, []PartEnd{{0, 1}}, 1); p.size > maxPredecessors {
			t.Fatalf("size = %d", p.size)
		}
	}
	if p.Expire(ident.Timestamp(1).Add(predecessorLifetime)); p.size != 0 || p.streams != nil {
		t.Errorf("%d streams of size %d remain", len(p.streams), p.size)
	}
}
