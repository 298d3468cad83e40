package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Loss records that a node is permanently lost. The root vnode (catalog shard) records it first and passes it
// on to the other vnodes.
type Loss struct {
	Store   ident.StoreID
	Process ident.Incarnation
	// Accepted means that the operator accepted data loss: ranges that have no majority without this node
	// continue with their surviving replicas (R13). Ranges with no surviving replica move to the store named in
	// the Heir field, unless that is zero.
	Accepted bool
	Heir     ident.StoreID
}

func (c NoteLoss) apply(s *State) (Result, error) {
	switch {
	case c.Vnode != s.vnode || c.Vnode == Root || c.Before >= MaxLosses || c.Loss.Store.IsZero() || c.Loss.Process.IsZero():
		return Result{}, fmt.Errorf("%w: the command that marks a node as lost in vnode %d is for the wrong vnode, lacks an ID or exceeds the limit on lost nodes: %+v", ErrMalformed, s.vnode, c)
	case int(c.Before) < len(s.losses):
		return Result{Repeated: true}, nil
	case int(c.Before) > len(s.losses):
		return Result{}, fmt.Errorf("%w: cannot mark a node as lost: vnode %d has recorded %d lost nodes, but the request expected %d", ErrConflict, s.vnode, len(s.losses), c.Before)
	}
	s.applyLoss(c.Loss)
	return Result{}, nil
}

// markLost marks a node as permanently lost in the root vnode and applies the loss to the root's topics.
func (s *State) markLost(n *Node, accepted bool) {
	next := *n
	next.Lost, next.Draining, next.Written = true, false, 0
	s.putNode(&next)
	loss := Loss{Store: n.Store, Process: n.Process, Accepted: accepted}
	if i := slices.IndexFunc(s.nodes, func(n *Node) bool { return !n.Lost && !n.Draining }); i >= 0 && accepted {
		loss.Heir = s.nodes[i].Store
	}
	if accepted {
		s.forkTimeline(n.Process)
	}
	s.applyLoss(loss)
}

// applyLoss records the loss of a node and drops the segment deletions that its store will never confirm. If
// data loss was accepted, it also restores the ranges that lost their majority.
func (s *State) applyLoss(l Loss) {
	if s.sharded() {
		s.losses = append(s.losses, l)
	}
	maps.DeleteFunc(s.retired, func(r retiredCopy, _ ident.TopicID) bool { return r.store == l.Store })
	if l.Accepted {
		s.forceQuorum(l)
	}
}

// lost reports whether this catalog shard has recorded the store's node as permanently lost.
func (s *State) lost(store ident.StoreID) bool {
	if n, known := s.Node(store); known {
		return n.Lost
	}
	return slices.ContainsFunc(s.losses, func(l Loss) bool { return l.Store == store })
}

// forceQuorum makes ranges writable again whose open segment has no majority without the lost node (R13). It
// shrinks the replica set to the surviving stores. If there are none, it opens a new segment on the replacement
// store, Loss.Heir. Records held only by lost nodes are gone, even if they were acknowledged.
func (s *State) forceQuorum(gone Loss) {
	for _, t := range slices.Clone(s.ordered) {
		for _, r := range t.Ranges {
			if r.Open == nil || !r.Open.On(gone.Store) {
				continue
			}
			left := slices.DeleteFunc(slices.Clone(r.Open.Replicas), func(store ident.StoreID) bool {
				return store.IsZero() || s.lost(store)
			})
			if len(left) > len(r.Open.Replicas)/2 {
				continue
			}
			next := *r
			if len(left) > 0 {
				open := *r.Open
				open.Replicas = left
				// Set an owner that matches no live process, so that the next leader must fence the surviving
				// replicas before it appends.
				next.Open, next.Owner = &open, Owner{Store: left[0], Process: gone.Process}
				next.Version++
				t = t.with(&next)
				s.put(t)
				continue
			}
			if gone.Heir.IsZero() {
				continue
			}
			next.Epoch, next.Owner = r.Epoch+1, Owner{Store: gone.Heir, Process: gone.Process}
			t = s.rollSegment(t, &next, EmptySeal(*r.Open), []ident.StoreID{gone.Heir}).Topic
		}
	}
}
