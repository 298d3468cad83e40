package planner

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

// Whichever nodes are down, a drain never lowers the number of complete replicas on live nodes below the replication
// factor, and it finishes if enough nodes are live.
func TestDrainKeepsLiveReplicasWhileNodesAreDown(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := anywhere(rapid.IntRange(4, 8).Draw(t, "nodes"))
		nodes[0].Draining = true
		live := but(rapid.SliceOfN(rapid.IntRange(2, len(nodes)), 0, 3).Draw(t, "down")...)
		l := over(rapid.IntRange(1, 3).Draw(t, "replicas"), 0)
		g := Sealed{ID: ident.SegmentID(rapid.Uint64Range(1, 1000).Draw(t, "segment")), Rebalance: rapid.Bool().Draw(t, "rebalance")}
		copied, spare := map[ident.StoreID]bool{}, 0
		for i, n := range nodes {
			if i < l.Slots {
				g.Have, copied[n.Store] = append(g.Have, n.Store), true
			}
			if i > 0 && live(n.Store) {
				spare++
			}
		}
		whole := func(s ident.StoreID) bool { return live(s) && copied[s] }
		for range 20 {
			next, _ := Reassign(nodes, live, l, g, whole)
			verified := slices.DeleteFunc(slices.Clone(next), func(s ident.StoreID) bool { return !whole(s) })
			if slices.Contains(g.Have, store(1)) && !slices.Contains(next, store(1)) && len(verified) < l.Slots {
				t.Fatalf("replicas %v became %v, of which %d are verified; want %d", g.Have, next, len(verified), l.Slots)
			}
			if at := slices.IndexFunc(next, func(s ident.StoreID) bool { return live(s) && !copied[s] }); at >= 0 && slices.Equal(next, g.Have) {
				copied[next[at]] = true
			}
			g.Have = next
		}
		if drained := !slices.Contains(g.Have, store(1)); drained != (spare >= l.Slots) {
			t.Fatalf("with %d other live nodes for %d replicas, drained = %v: %v", spare, l.Slots, drained, g.Have)
		}
	})
}

func TestDrainKeepsOnlyVerifiedReplicaOfRequiredZone(t *testing.T) {
	nodes := cluster("a", "a", "b", "b", "c", "c")
	nodes[0].Draining = true
	g := Sealed{ID: 7, Have: on(1, 2, 3, 4, 5)}
	for zones, want := range map[int][]ident.StoreID{3: g.Have, 2: on(2, 3, 4, 5)} {
		if got, _ := Reassign(nodes, but(2), over(3, zones), g, but(2)); !slices.Equal(got, want) {
			t.Errorf("with %d required zones, replicas = %v, want %v", zones, got, want)
		}
	}
}
