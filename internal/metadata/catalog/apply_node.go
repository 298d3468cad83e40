package catalog

import (
	"fmt"
	"maps"

	"github.com/quirelog/quire/status"
)

func (c FoundCluster) apply(s *State) (Result, error) {
	switch {
	case c.ID.IsZero():
		return Result{}, fmt.Errorf("%w: missing cluster ID", ErrMalformed)
	case s.cluster == c.ID:
		return Result{Repeated: true}, nil
	case !s.cluster.IsZero():
		return Result{}, fmt.Errorf("%w: the cluster ID is already %v, cannot set it to %v", ErrConflict, s.cluster, c.ID)
	}
	s.cluster = c.ID
	return Result{}, nil
}

func (c PutNode) apply(s *State) (Result, error) {
	if err := c.check(); err != nil {
		return Result{}, err
	}
	if err := s.checkPinnedLevel(&c.Node); err != nil {
		return Result{}, err
	}
	known, found := s.Node(c.Node.Store)
	if !found {
		known = &Node{Joined: c.Node.Joined}
	}
	switch {
	case s.lost(c.Node.Store):
		return Result{}, s.CheckNotLost(c.Node.Store)
	case known.Process == c.Node.Process:
		return Result{Repeated: true}, nil
	case known.Process != c.Before:
		return Result{}, fmt.Errorf("%w: cannot register the node with store %v: its registered process is %v, but the request expected %v", ErrConflict, c.Node.Store, known.Process, c.Before)
	case !found && len(s.nodes) >= MaxNodes:
		return Result{}, status.New(status.LimitReached, "the cluster has reached the limit of %d registered nodes", len(s.nodes))
	}
	if holder, ok := s.named(c.Node.Name); ok && holder.Store != c.Node.Store {
		if holder.Store != c.Replaces {
			return Result{}, status.New(status.NodeExists, "node %s already exists with store %v", holder.Name, holder.Store)
		}
		s.markLost(holder, false)
	}
	next := c.Node
	next.Attrs, next.Joined, next.Draining, next.Written = maps.Clone(c.Node.Attrs), known.Joined, known.Draining, known.Written
	s.putNode(&next)
	return Result{}, nil
}

func (c RemoveNode) apply(s *State) (Result, error) {
	n, known := s.Node(c.Store)
	switch {
	case s.lost(c.Store):
		return Result{Repeated: true}, nil
	case !known:
		return Result{}, fmt.Errorf("%w: no node has store %v", ErrMalformed, c.Store)
	case n.Process != c.Process:
		return Result{}, fmt.Errorf("%w: cannot remove the node with store %v: its registered process is %v, but the request expected %v", ErrConflict, c.Store, n.Process, c.Process)
	}
	s.markLost(n, c.AcceptLoss)
	return Result{}, nil
}

func (c DrainNode) apply(s *State) (Result, error) {
	n, known := s.Node(c.Store)
	switch {
	case !known || n.Lost:
		return Result{}, fmt.Errorf("%w: there is no node with store %v", ErrConflict, c.Store)
	case n.Draining == c.Drain:
		return Result{Repeated: true}, nil
	}
	next := *n
	next.Draining = c.Drain
	s.putNode(&next)
	return Result{}, nil
}

func (c Rebalance) apply(s *State) (Result, error) {
	switch {
	case c.Before > s.nextSegment && !s.sharded():
		return Result{}, fmt.Errorf("%w: segment %v has not been allocated yet", ErrMalformed, c.Before)
	case c.Before == s.rebalance:
		return Result{Repeated: true}, nil
	}
	s.rebalance = c.Before
	return Result{}, nil
}

func (c NoteWritten) apply(s *State) (Result, error) {
	if len(c.Stores) > MaxNodes {
		return Result{}, fmt.Errorf("%w: %d stores exceed the limit of %d", ErrMalformed, len(c.Stores), MaxNodes)
	}
	repeated := true
	for _, w := range c.Stores {
		n, known := s.Node(w.Store)
		if !known || n.Lost || n.Written >= w.Rounds {
			continue
		}
		next := *n
		next.Written = w.Rounds
		s.putNode(&next)
		repeated = false
	}
	return Result{Repeated: repeated}, nil
}

func (c PutNode) check() error {
	if c.Node.Store.IsZero() || c.Node.Process.IsZero() || c.Node.Process == c.Before || c.Node.Lost || c.Node.Draining || c.Node.Written > 0 {
		return fmt.Errorf("%w: invalid registration of node %s (store %v, process %v, previous process %v, lost %v)",
			ErrMalformed, quote(c.Node.Name), c.Node.Store, c.Node.Process, c.Before, c.Node.Lost)
	}
	return c.Node.check()
}
