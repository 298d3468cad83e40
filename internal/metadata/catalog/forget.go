package catalog

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// MaxLosses limits the number of lost nodes whose store IDs the catalog keeps, forgotten or not.
const MaxLosses = 100_000

// ForgetNode deletes the entry of a lost node, so that it no longer counts towards MaxNodes. Its store ID stays in
// the list of losses and is rejected for ever. Store is the idempotency token.
//
// The root vnode cannot see the segments of other vnodes, so the proposer checks that no segment has a replica on the
// store. A command that races with that check does no harm: State.Lost still reports the store as lost.
type ForgetNode struct {
	Store ident.StoreID
}

func (c ForgetNode) apply(s *State) (Result, error) {
	i, known := s.searchNode(c.Store)
	switch {
	case s.vnode != Root || !s.Lost(c.Store):
		return Result{}, fmt.Errorf("%w: vnode %d has no lost node with store %v", ErrConflict, s.vnode, c.Store)
	case !known:
		return Result{Repeated: true}, nil
	case len(s.losses) >= MaxLosses-MaxNodes:
		// Leave space in the list of losses for every node that is still registered, since each may yet be lost.
		return Result{}, status.New(status.LimitReached, "cannot forget node %s: the cluster has already lost %d nodes",
			s.nodes[i].Name, len(s.losses))
	}
	if !s.sharded() { // a sharded catalog has recorded the loss already
		s.losses = append(s.losses, Loss{Store: c.Store, Process: s.nodes[i].Process})
	}
	s.nodes = slices.Concat(s.nodes[:i], s.nodes[i+1:]) // a snapshot in progress may be reading the old slice
	return Result{}, nil
}

// Lost reports whether this catalog shard has recorded the store's node as permanently lost, even if the node has
// been forgotten since.
func (s *State) Lost(store ident.StoreID) bool { return s.lost(store) }

// CheckNotLost returns an error with code status.NodeLost if the store's node was removed or replaced.
func (s *State) CheckNotLost(store ident.StoreID) error {
	switch n, known := s.Node(store); {
	case !s.lost(store):
		return nil
	case known:
		return n.LostError()
	}
	return status.New(status.NodeLost, "the node with store %v was removed or replaced", store)
}

// hasForgottenNodes reports whether the state can only have been reached through ForgetNode, which needs snapshot
// version 9.
func (s *State) hasForgottenNodes() bool {
	return len(s.losses) > MaxNodes || s.vnode == Root && slices.ContainsFunc(s.losses, func(l Loss) bool {
		_, known := s.searchNode(l.Store)
		return !known
	})
}

// splitLosses divides the list of lost nodes into the part that a snapshot stores in its header and the part that
// follows as separate items, because the header must fit in one chunk.
func (s *State) splitLosses() (header, items []Loss) {
	n := min(len(s.losses), MaxNodes)
	return s.losses[:n], s.losses[n:]
}
