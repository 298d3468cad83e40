package planner

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

// countsOf returns the number of ranges that each of the first n test nodes leads.
func countsOf(c Census, n int) (counts []int) {
	for _, node := range anywhere(n) {
		counts = append(counts, c[node.Store].Led)
	}
	return counts
}

func TestFirstLeadersKeepCountsEven(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, census := anywhere(rapid.IntRange(1, 9).Draw(t, "nodes")), Census{}
		for range rapid.IntRange(1, 60).Draw(t, "topics") {
			creator, topic := ownerOf(rapid.SampledFrom(nodes).Draw(t, "creator")), Census{}
			for _, l := range FirstLeaders(nodes, everybody, census, creator, rapid.Uint64().Draw(t, "key"), rapid.IntRange(1, 12).Draw(t, "ranges")) {
				census.Adjust(l.Store, LeaderCount{Led: 1})
				topic.Adjust(l.Store, LeaderCount{Led: 1})
			}
			for _, c := range []Census{census, topic} {
				if counts := countsOf(c, len(nodes)); slices.Max(counts)-slices.Min(counts) > 1 {
					t.Fatalf("the nodes lead %v ranges", counts)
				}
			}
		}
	})
}

func TestFirstLeadersPreferCreatorAndSkipUnusableNodes(t *testing.T) {
	nodes := anywhere(4)
	nodes[0].Draining = true
	creator := ownerOf(nodes[2])
	usable := func(s ident.StoreID) bool { return s != nodes[1].Store }
	if got := FirstLeaders(nodes, usable, nil, creator, 1, 3); got[0] != creator || got[1].Store != nodes[3].Store || got[2] != creator {
		t.Errorf("leaders %v, want the creator, the last node and the creator", got)
	}
	if got := FirstLeaders(nodes, func(ident.StoreID) bool { return false }, nil, creator, 1, 1); got[0] != creator {
		t.Errorf("without a usable node, the leader is %v, want the creator", got)
	}
}
