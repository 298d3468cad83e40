package catalog

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// routed applies a command on the vnode that Route selects.
func routed(t rapid.TB, c *Catalog, cmd Command) Result {
	t.Helper()
	res, err := c.Apply(c.Route(cmd), cmd)
	if err != nil {
		t.Fatalf("%+v: %v", cmd, err)
	}
	return res
}

// grow splits vnodes until there are n.
func grow(t rapid.TB, c *Catalog, n int) *Catalog {
	t.Helper()
	routed(t, c, AddVnodes{c.Table().Lacking(n)})
	for v := range Vnode(MaxVnodes) {
		for c.Due(v) != nil {
			routed(t, c, c.Due(v))
		}
	}
	return c
}

// reloaded returns s after a snapshot round trip, which verifies its invariants.
func reloaded(t rapid.TB, s *State) *State {
	t.Helper()
	again, err := load(snapshot(s))
	if err != nil {
		t.Fatal(err)
	}
	return again
}

func TestVnodeSplitsPreserveTopics(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, made, live, retired := NewCatalog(New()), 0, 0, 0
		anyTopic := func(t *rapid.T) *Topic { return rapid.SampledFrom(c.Topics()).Draw(t, "topic") }
		create := func(*rapid.T) {
			routed(t, c, createNumbered(made, 0))
			made, live = made+1, live+1
		}
		create(t)
		t.Repeat(map[string]func(*rapid.T){
			"create": create,
			"replace": func(t *rapid.T) {
				retired += len(routed(t, c, DeleteTopic{Topic: anyTopic(t).ID}).Retired)
				live--
				create(t)
			},
			"split a range": func(t *rapid.T) {
				topic := anyTopic(t)
				r := topic.Ranges[slices.IndexFunc(topic.Ranges, func(r *Range) bool { return !r.Sealed() })]
				at, _ := r.KeyRange.Middle()
				retired += len(routed(t, c, Split{Topic: topic.ID, Ending: endingOf(r, EmptySeal(*r.Open)), At: at}).Retired)
			},
			"split a vnode": func(t *rapid.T) {
				if child, ok := c.Table().Child(c.Of(anyTopic(t).Name).Vnode()); ok {
					routed(t, c, AddVnodes{[]Vnode{child}})
					grow(t, c, 0)
				}
			},
		})
		listed := slices.Collect(c.After(Name{}))
		for i, topic := range listed {
			if found, _ := c.Lookup(topic.Name); found != topic || i > 0 && listed[i-1].Name.Compare(topic.Name) >= 0 {
				t.Fatalf("%s is not found, or out of order", topic.Name)
			}
		}
		for _, s := range c.Vnodes() {
			retired -= len(reloaded(t, s).retired)
		}
		whole := reloaded(t, c.Excerpt(listed)) // fails if any ID is used twice
		if len(listed) != live || retired != 0 || len(whole.tombstonesByID) != made-live {
			t.Fatalf("%d topics of %d, %d tombstones of %d; %d retired copies are missing", len(listed), live, len(whole.tombstonesByID), made-live, retired)
		}
	})
}

func TestVnodeSnapshotsArriveInAnyOrder(t *testing.T) {
	behind, ahead := many(t, 40), grow(t, NewCatalog(many(t, 60)), 7)
	rapid.Check(t, func(t *rapid.T) {
		c := NewCatalog(reloaded(t, behind))
		for _, s := range rapid.Permutation(ahead.Vnodes()).Draw(t, "order") {
			before := c.Topics()
			c.Restore(reloaded(t, s))
			for _, topic := range before {
				if _, there := c.Lookup(topic.Name); !there || c.Len() > 60 {
					t.Fatalf("with vnode %d: %d topics, %s found: %v", s.Vnode(), c.Len(), topic.Name, there)
				}
			}
		}
		if c.Len() != 60 {
			t.Fatalf("%d topics in the end", c.Len())
		}
	})
}

func TestDraftSplitLeavesOriginalUnchanged(t *testing.T) {
	c := lostNode(t)
	routed(t, c, DeleteTopic{Topic: numbered(1)})
	before := [][][]byte{snapshot(c.State(0)), snapshot(c.State(1))}
	grow(t, c.Draft(), 8)
	for v, s := range c.Vnodes() {
		equal(t, s.Check(), nil)
		equal(t, snapshot(s), before[v])
	}
}

func TestNameRoutesToOneVnode(t *testing.T) {
	c := grow(t, NewCatalog(New()), 4)
	create := createNumbered(1, 0)
	for _, s := range c.Vnodes() {
		if s != c.Of(create.Name) {
			conflict(t, s, create)
		}
	}
	routed(t, c, create)
}

func TestVnodeCommandsOutOfOrder(t *testing.T) {
	c := grow(t, NewCatalog(New()), 2)
	repeat(t, c.Root(), AddVnodes{[]Vnode{1}})
	repeat(t, c.Root(), SplitVnode{1})
	conflict(t, c.Root(), SplitVnode{2})
	conflict(t, c.State(1), SplitVnode{5})
	malformed(t, c.Root(), SplitVnode{3})
	for _, v := range []Vnode{4, 7, MaxVnodes} {
		conflict(t, c.Root(), AddVnodes{[]Vnode{v}})
	}
	conflict(t, c.State(1), NoteLoss{Vnode: 1, Before: 1, Loss: Loss{Store: store1, Process: identity(2)}})
}

// lostNode returns a catalog with two vnodes whose topics were all on a node that has been removed.
func lostNode(t *testing.T) *Catalog {
	c := NewCatalog(New())
	for i, store := range []ident.StoreID{store1, store2} {
		routed(t, c, PutNode{Node: Node{Store: store, Process: process1.Process, Name: fmt.Sprint("n", i)}})
	}
	grow(t, c, 2)
	for n := range 8 {
		create := createNumbered(n, 0)
		create.Replicas = nil
		if routed(t, c, create); n%2 == 0 {
			routed(t, c, DeleteTopic{Topic: create.ID})
		}
	}
	routed(t, c, RemoveNode{Store: store1, Process: process1.Process, AcceptLoss: true})
	return grow(t, c, 2)
}

func TestNodeLossReachesEveryVnode(t *testing.T) {
	for _, s := range lostNode(t).Vnodes() {
		if s.Len() == 0 || len(s.RetiredOn(store1)) > 0 {
			t.Errorf("vnode %d has %d topics, and waits for %v", s.Vnode(), s.Len(), s.RetiredOn(store1))
		}
		for topic := range s.After(Name{}) {
			equal(t, topic.Ranges[0].Open.Replicas, []ident.StoreID{store2})
		}
	}
}

func TestAdmitChecksZonesAgainstRoot(t *testing.T) {
	c := grow(t, NewCatalog(New()), 4)
	for n := range 8 {
		create := createNumbered(n, 0)
		create.Settings.SpreadMin = 2
		err := c.Admit(create)
		if err == nil {
			_, err = c.Apply(c.Route(create), create)
		}
		equal(t, status.CodeOf(err), status.TooFewZones)
	}
}

func TestGoldenVnodes(t *testing.T) {
	for _, s := range lostNode(t).Vnodes() {
		var lines []string
		for i, b := range snapshot(s) {
			lines = append(lines, fmt.Sprintf("chunk-%d %x", i, b))
		}
		if _, err := load(golden(t, fmt.Sprintf("testdata/vnode-%d-v7.txt", s.Vnode()), lines)); err != nil {
			t.Error(err)
		}
		if _, err := load(slices.Collect(s.snapshot(6))); err == nil {
			t.Error("version 6 snapshot with vnodes was accepted")
		}
	}
}
