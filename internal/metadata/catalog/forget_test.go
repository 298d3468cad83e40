package catalog

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/status"
)

func joinNumbered(n int) PutNode {
	return PutNode{Node: Node{Store: numbered(n), Process: identity(1), Name: "n"}}
}

func TestForgottenNodeStaysRejected(t *testing.T) {
	s, join := New(), joinNumbered(1)
	store := join.Node.Store
	conflict(t, s, ForgetNode{store})
	apply(t, s, join)
	conflict(t, s, ForgetNode{store})
	apply(t, s, RemoveNode{Store: store, Process: join.Node.Process})
	equal(t, s.minVersion(), uint32(releasedVersion))
	apply(t, s, ForgetNode{store})

	s = reloaded(t, s)
	equal(t, len(s.Nodes()), 0)
	equal(t, s.Lost(store), true)
	repeat(t, s, ForgetNode{store})
	repeat(t, s, RemoveNode{Store: store, Process: join.Node.Process})
	refuseWith(t, s, status.NodeLost, join)
	if _, err := load(slices.Collect(s.snapshot(8))); err == nil {
		t.Error("version 8 snapshot with a forgotten node was accepted")
	}
}

// The vnodes are split halfway, so that losses are both inherited by a split and passed on by NoteLoss.
func TestForgettingLiftsLimitOnReplacements(t *testing.T) {
	const replacements = MaxNodes + 50
	c := NewCatalog(New())
	for n := 1; n <= replacements; n++ {
		join := joinNumbered(n)
		routed(t, c, join)
		routed(t, c, RemoveNode{Store: join.Node.Store, Process: join.Node.Process})
		routed(t, c, ForgetNode{join.Node.Store})
		if n == replacements/2 {
			grow(t, c, 2)
		}
	}
	for due := c.Due(1); due != nil; due = c.Due(1) {
		decoded, err := UnmarshalCommand(encode(t, due))
		if err != nil {
			t.Fatal(err)
		}
		routed(t, c, decoded)
	}
	for _, s := range c.Vnodes() {
		s = reloaded(t, s)
		for n := 1; n <= replacements; n++ {
			if !s.Lost(numbered(n)) {
				t.Fatalf("vnode %d does not know that store %d is lost", s.Vnode(), n)
			}
		}
	}
}

func TestForgettingStopsAtLimitOfLosses(t *testing.T) {
	s, join := New(), joinNumbered(1)
	mustApply(t, s, join)
	mustApply(t, s, RemoveNode{Store: join.Node.Store, Process: join.Node.Process})
	s.losses = make([]Loss, MaxLosses-MaxNodes)
	_, err := s.Apply(ForgetNode{join.Node.Store})
	equal(t, status.CodeOf(err), status.LimitReached)
}
