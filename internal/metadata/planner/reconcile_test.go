package planner

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func store(n int) ident.StoreID { return ident.StoreID{0: byte(n >> 8), 1: byte(n), 15: 7} }

// cluster returns nodes 1, 2, … in the given zones.
func cluster(zones ...string) (nodes []*catalog.Node) {
	for i, z := range zones {
		n := &catalog.Node{Store: store(i + 1)}
		if z != "" {
			n.Attrs = map[string]string{"zone": z}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func anywhere(n int) []*catalog.Node { return cluster(make([]string, n)...) }

// over returns a layout with the given number of slots and minimum number of zones.
func over(slots, zones int) Layout { return Layout{Slots: slots, Spread: "zone", Zones: zones} }

func everybody(ident.StoreID) bool { return true }

// but returns a liveness function under which only the given nodes are dead.
func but(dead ...int) func(ident.StoreID) bool {
	return func(s ident.StoreID) bool {
		return !slices.ContainsFunc(dead, func(n int) bool { return store(n) == s })
	}
}

func TestReplicas(t *testing.T) {
	for _, c := range []struct {
		setting     uint8
		nodes, want int
	}{{0, 0, 1}, {0, 1, 1}, {0, 2, 2}, {0, 3, 3}, {0, 9, 3}, {1, 9, 1}, {5, 3, 5}, {3, 1, 3}} {
		if got := Replicas(c.setting, c.nodes); got != c.want {
			t.Errorf("setting %d with %d nodes gives %d, want %d", c.setting, c.nodes, got, c.want)
		}
	}
}

func TestPlaceFillsSlots(t *testing.T) {
	lost := anywhere(4)
	lost[2].Lost = true
	for name, c := range map[string]struct {
		nodes  []*catalog.Node
		live   func(ident.StoreID) bool
		n      Layout
		have   []int // the stores after the first, in any order
		vacant int
	}{
		"alone":                       {anywhere(1), everybody, over(1, 0), nil, 0},
		"before it is registered":     {nil, everybody, over(1, 0), nil, 0},
		"no number":                   {anywhere(3), everybody, over(0, 0), nil, 0},
		"all":                         {anywhere(3), everybody, over(3, 0), []int{2, 3}, 0},
		"more slots than nodes":       {anywhere(3), everybody, over(5, 0), []int{2, 3}, 2},
		"not the dead":                {anywhere(5), but(2, 4), over(3, 0), []int{3, 5}, 0},
		"the dead fill up":            {anywhere(4), but(2, 4), over(4, 0), []int{2, 3, 4}, 0},
		"never the lost":              {lost, everybody, over(4, 0), []int{2, 4}, 1},
		"one of each zone":            {cluster("a", "a", "a", "b", "c"), everybody, over(3, 0), []int{4, 5}, 0},
		"a second of each, then":      {cluster("a", "b", "b", "c"), everybody, over(4, 0), []int{2, 3, 4}, 0},
		"a live one of the same zone": {cluster("a", "a", "b"), but(3), over(2, 0), []int{2}, 0},
		"not the writer's zone":       {cluster("a", "a", "b"), everybody, over(2, 0), []int{3}, 0},
		"zones that are there":        {cluster("a", "a", "b", "c"), everybody, over(3, 3), []int{3, 4}, 0},
		"a dead zone has its slot":    {cluster("a", "a", "b", "c"), but(4), over(3, 3), []int{3, 4}, 0},
		"a missing zone too":          {cluster("a", "a", "b"), everybody, over(3, 3), []int{3}, 1},
		"nobody knows the zone":       {cluster("a", "", "b"), everybody, over(3, 3), []int{3}, 1},
		"what the zones leave":        {cluster("a", "a", "a", "b"), but(4), over(4, 2), []int{2, 3, 4}, 0},
		"never less than a majority":  {cluster("a", "a"), everybody, over(3, 3), []int{2}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			for key := range uint64(50) {
				got := Place(c.nodes, c.live, c.n, key, store(1))
				if len(got) != max(1, c.n.Slots) || got[0] != store(1) {
					t.Fatalf("%d slots, the first %v", len(got), got[0])
				}
				for _, n := range c.have {
					if !slices.Contains(got, store(n)) {
						t.Errorf("key %d: node %d is not among %v", key, n, got)
					}
				}
				vacant := slices.DeleteFunc(slices.Clone(got), func(s ident.StoreID) bool { return !s.IsZero() })
				if len(vacant) != c.vacant {
					t.Errorf("key %d: %d vacant slots, want %d", key, len(vacant), c.vacant)
				}
			}
		})
	}
}

// A new node takes about its fair share of the slots other than the writer's, and no other slot changes.
func TestNewNodeMovesOnlyItsShare(t *testing.T) {
	const keys, n = 4000, 3
	for _, size := range []int{3, 4, 6, 12, 40} {
		before, after, moved := anywhere(size), anywhere(size+1), 0
		for key := range uint64(keys) {
			was, is := Place(before, everybody, over(n, 0), key, store(1)), Place(after, everybody, over(n, 0), key, store(1))
			if slices.Contains(is, store(size+1)) {
				moved++
				is = slices.DeleteFunc(is, func(s ident.StoreID) bool { return s == store(size+1) })
			}
			for _, s := range is {
				if !slices.Contains(was, s) {
					t.Fatalf("%d nodes, key %d: adding a node also moved a replica to %v", size, key, s)
				}
			}
		}
		share := float64(moved) / (keys * (n - 1))
		if fair := 1 / float64(size); share < 0.85*fair || share > 1.15*fair {
			t.Errorf("node added to %d nodes has %.3f of the slots, want about %.3f", size, share, fair)
		}
	}
}

// For any cluster, Place returns slots that the catalog accepts and of which a majority is filled.
func TestPlacementIsAlwaysValid(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := cluster(rapid.SliceOfN(rapid.SampledFrom([]string{"", "a", "b", "c"}), 1, 12).Draw(t, "zones")...)
		dead := rapid.SliceOf(rapid.IntRange(1, 12)).Draw(t, "dead")
		for _, n := range nodes[1:] {
			n.Lost = rapid.IntRange(0, 5).Draw(t, "lost") == 0
			n.Draining = !n.Lost && rapid.IntRange(0, 5).Draw(t, "draining") == 0
		}
		n, key := rapid.IntRange(1, catalog.MaxSlots).Draw(t, "slots"), rapid.Uint64().Draw(t, "key")
		l := over(n, rapid.IntRange(0, n).Draw(t, "least zones"))
		slots := Place(nodes, but(dead...), l, key, store(1))
		s := catalog.New()
		_, err := s.Apply(catalog.CreateTopic{
			ID: ident.TopicID{1}, Name: catalog.Name{Tenant: "default", Namespace: "default", Topic: "t"}, Type: catalog.Log,
			Settings: catalog.DefaultSettings(), Owner: catalog.Owner{Store: store(1), Process: ident.Incarnation{1}}, Replicas: slots,
		})
		present := len(slices.DeleteFunc(slices.Clone(nodes), func(n *catalog.Node) bool { return n.Lost }))
		if want := min(n, 2*present-1); err != nil || len(slots) != want {
			t.Fatalf("got %v and %v, want %d slots", slots, err, want)
		}
		if filled := slices.DeleteFunc(slices.Clone(slots), ident.StoreID.IsZero); len(filled) <= len(slots)/2 {
			t.Fatalf("%v can never have a quorum", slots)
		}
		for _, node := range nodes {
			if node.Lost && slices.Contains(slots, node.Store) {
				t.Fatalf("lost %v has a slot", node.Store)
			}
		}
		slices.Reverse(nodes)
		if again := Place(nodes, but(dead...), l, key, store(1)); !slices.Equal(again, slots) {
			t.Fatalf("placement depends on node order: %v versus %v", slots, again)
		}
	})
}

// If a layout requires one zone per slot, no two replicas share a zone, whichever nodes are dead or missing, as
// long as a majority of the zones exists.
func TestMajoritySpansSeveralZones(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := cluster(rapid.SliceOfN(rapid.SampledFrom([]string{"", "a", "b", "c", "d", "e"}), 1, 12).Draw(t, "zones")...)
		nodes[0].Attrs = map[string]string{"zone": "a"}
		dead := rapid.SliceOf(rapid.IntRange(1, 12)).Draw(t, "dead")
		n := rapid.IntRange(2, 5).Draw(t, "slots")
		if catalog.Zones(nodes, "zone", func(*catalog.Node) bool { return true }) <= n/2 {
			return
		}
		slots := Place(nodes, but(dead...), over(n, n), rapid.Uint64().Draw(t, "key"), store(1))
		filled := 0
		for _, s := range slots {
			if !s.IsZero() {
				filled++
			}
		}
		if zones := catalog.Zones(nodes, "zone", func(n *catalog.Node) bool { return slices.Contains(slots, n.Store) }); zones != filled || filled <= n/2 {
			t.Fatalf("%v are in %d zones", slots, zones)
		}
	})
}
