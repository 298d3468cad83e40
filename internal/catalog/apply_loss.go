package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/ident"
)

// Loss is what a vnode has to know of a node that is lost.
type Loss struct {
	Store   ident.StoreID
	Process ident.Incarnation
	// Accepted: ranges that have no majority without it go on with what is left (R13). Those of which
	// nothing is left go on at Heir, unless that is zero.
	Accepted bool
	Heir     ident.StoreID
}

func (c NoteLoss) apply(s *State) (Result, error) {
	switch {
	case c.Vnode != s.vnode || c.Vnode == Root || c.Before >= MaxNodes || c.Loss.Store.IsZero() || c.Loss.Process.IsZero():
		return Result{}, fmt.Errorf("%w: vnode %d is told %+v", ErrMalformed, s.vnode, c)
	case int(c.Before) < len(s.losses):
		return Result{Repeated: true}, nil
	case int(c.Before) > len(s.losses):
		return Result{}, fmt.Errorf("%w: vnode %d knows of %d lost nodes, not %d", ErrConflict, s.vnode, len(s.losses), c.Before)
	}
	s.note(c.Loss)
	return Result{}, nil
}

// lose has the root give a node up.
func (s *State) lose(n *Node, accepted bool) {
	next := *n
	next.Lost, next.Draining, next.Written = true, false, 0
	s.putNode(&next)
	loss := Loss{Store: n.Store, Process: n.Process, Accepted: accepted}
	if i := slices.IndexFunc(s.nodes, func(n *Node) bool { return !n.Lost && !n.Draining }); i >= 0 && accepted {
		loss.Heir = s.nodes[i].Store
	}
	s.note(loss)
}

// note has the topics do without a node. Nobody waits any more for what its store was to delete.
func (s *State) note(l Loss) {
	if s.sharded() {
		s.losses = append(s.losses, l)
	}
	maps.DeleteFunc(s.retired, func(r retiredCopy, _ ident.TopicID) bool { return r.store == l.Store })
	if l.Accepted {
		s.goOnWithout(l)
	}
}

// lost says whether this vnode knows that the node of a store is lost.
func (s *State) lost(store ident.StoreID) bool {
	if n, known := s.Node(store); known {
		return n.Lost
	}
	return slices.ContainsFunc(s.losses, func(l Loss) bool { return l.Store == store })
}

// goOnWithout has the ranges go on of which a lost node leaves no majority (R13): from then on that is of the
// replicas which are left. What only lost ones had is lost, acknowledged or not.
func (s *State) goOnWithout(gone Loss) {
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
				// No process has this grant, so that the next leader asks what is left before it appends.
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
			t = s.succeed(t, &next, EmptySeal(*r.Open), []ident.StoreID{gone.Heir}).Topic
		}
	}
}
