package catalog

import (
	"errors"
	"testing"
)

// Operator plans for a node, such as draining, survive restarts and end when the node is removed.
func TestNodePlansSurviveRestart(t *testing.T) {
	s := New()
	put := PutNode{Node: Node{Store: store1, Process: identity(1), Name: "n1"}}
	apply(t, s, put)
	conflict(t, s, DrainNode{Store: store2, Drain: true})
	apply(t, s, DrainNode{Store: store1, Drain: true})
	repeat(t, s, DrainNode{Store: store1, Drain: true})
	apply(t, s, NoteWritten{Stores: []Written{{store1, 50}, {store2, 7}}})
	repeat(t, s, NoteWritten{Stores: []Written{{store1, 40}}})
	put.Before, put.Node.Process = put.Node.Process, identity(2)
	apply(t, s, put)
	if n, _ := s.Node(store1); !n.Draining || n.Written != 50 {
		t.Errorf("after a restart: %+v", n)
	}
	if err := refuse(t, s, Rebalance{Before: 100}); !errors.Is(err, ErrMalformed) {
		t.Errorf("Rebalance of future segments = %v, want ErrMalformed", err)
	}
	apply(t, s, Rebalance{Before: 1})
	again, err := load(snapshot(s))
	if err != nil || again.Rebalancing() != 1 {
		t.Errorf("loaded snapshot = %v, %v, want the rebalance preserved", again, err)
	}
	apply(t, s, RemoveNode{Store: store1, Process: identity(2)})
	if n, _ := s.Node(store1); n.Draining || n.Written != 0 {
		t.Errorf("lost node still has drain state: %+v", n)
	}
}
