package planner

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func on(list ...int) (out []ident.StoreID) {
	for _, n := range list {
		out = append(out, store(n))
	}
	return out
}

func sorted(list []ident.StoreID) []ident.StoreID {
	return slices.SortedFunc(slices.Values(list), func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
}

// Lost replicas are replaced by live nodes, preferably in unused zones. A node that is merely down keeps its
// replica.
func TestLostReplicasAreReplaced(t *testing.T) {
	nodes := cluster("a", "a", "b", "b", "c")
	nodes[1].Lost = true
	for _, c := range []struct{ have, want []ident.StoreID }{
		{on(1, 2, 3), on(1, 3, 5)},
		{on(1), on(1, 3, 5)},
		{on(1, 3, 4), nil},
		{on(2), nil},
	} {
		got, done := Assign(nodes, but(2, 4), over(3, 0), Sealed{ID: 7, Have: c.have}, everybody)
		if done != (c.want == nil) || !done && !slices.Equal(sorted(got), c.want) {
			t.Errorf("replicas %v became %v, done = %v; want %v", c.have, got, done, c.want)
		}
	}
}

// While a segment is drained or rebalanced, and whichever nodes fail, its complete replicas never drop below
// the smaller of their initial number and the replication factor.
func TestSegmentsMoveWithoutLosingReplicas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := anywhere(rapid.IntRange(1, 8).Draw(t, "nodes"))
		for _, n := range nodes {
			n.Draining = rapid.IntRange(0, 3).Draw(t, "drained") == 0
		}
		l := over(Replicas(0, max(Remaining(nodes), 1)), 0)
		g := Sealed{ID: ident.SegmentID(rapid.Uint64Range(1, 1000).Draw(t, "segment")), Rebalance: rapid.Bool().Draw(t, "anew")}
		whole := map[ident.StoreID]bool{}
		for _, n := range nodes[:rapid.IntRange(1, min(3, len(nodes))).Draw(t, "copies")] {
			g.Have, whole[n.Store] = append(g.Have, n.Store), true
		}
		copies := func() (n int) {
			for _, s := range g.Have {
				if whole[s] {
					n++
				}
			}
			return n
		}
		least := min(copies(), l.Slots)
		for step := 0; ; step++ {
			if step == 100 {
				t.Fatalf("assignment did not converge: %v", g.Have)
			}
			next, done := Assign(nodes, everybody, l, g, func(s ident.StoreID) bool { return whole[s] })
			if done {
				break
			}
			if slices.Equal(next, g.Have) { // waiting for a copy to finish
				for _, s := range g.Have {
					if !whole[s] {
						whole[s] = true
						break
					}
				}
			}
			g.Have = next
			if copies() < least {
				t.Fatalf("%d replicas remain, want at least %d", copies(), least)
			}
		}
		for _, n := range nodes {
			if n.Draining && slices.Contains(g.Have, n.Store) && Remaining(nodes) > 0 {
				t.Fatalf("drained node %v still has a replica", n.Store)
			}
		}
		if g.Rebalance && Remaining(nodes) > 0 {
			if want := fill(nodes, everybody, l, uint64(g.ID), nil); !slices.Equal(sorted(g.Have), sorted(want)) {
				t.Fatalf("replicas = %v, want %v", g.Have, want)
			}
		}
	})
}

// Leadership moves to a replica of the open segment whenever one is alive.
func TestTransferTargetPrefersReplicas(t *testing.T) {
	nodes := anywhere(4)
	cr := &catalog.Range{ID: 3, Owner: catalog.Owner{Store: store(1)}, Open: &catalog.OpenSegment{Replicas: on(1, 2, 3)}}
	for dead, want := range map[int][]ident.StoreID{3: on(2), 2: on(3)} {
		if heir, ok := TransferTarget(nodes, but(dead), cr); !ok || !slices.Contains(want, heir.Store) {
			t.Errorf("with node %d down, TransferTarget = %v, %v", dead, heir.Store, ok)
		}
	}
	if heir, ok := TransferTarget(nodes, but(2, 3), cr); !ok || heir.Store != store(4) {
		t.Errorf("with both replicas down, TransferTarget = %v, %v, want store 4", heir.Store, ok)
	}
	if heir, ok := TransferTarget(nodes, but(2, 3, 4), cr); ok {
		t.Errorf("with all other nodes down, TransferTarget = %v, want none", heir.Store)
	}
}
