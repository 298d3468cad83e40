package reconcile

import (
	"slices"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
)

const (
	// VnodeTopics is the usual number of topics at which a vnode is split.
	VnodeTopics = 25_000
	// rangesPerTopic is how many ranges weigh as much as a topic does then.
	rangesPerTopic = 10
)

// Outgrown names the vnodes to add, for those that have so many topics or ten times as many ranges.
func Outgrown(c *catalog.Catalog, topics int) (add []catalog.Vnode) {
	for _, s := range c.Vnodes() {
		large := s.Len() >= topics || s.Ranges() >= rangesPerTopic*topics && s.Len() > 1
		if !large || c.Due(s.Vnode()) != nil {
			continue
		}
		if child, ok := c.Table().Child(s.Vnode()); ok {
			add = append(add, child)
		}
	}
	return add
}

// VnodeMembers says what to change next so that a vnode has the members and the voters of the root, whose
// membership has to be current. Then all vnodes survive the same failures; with voters of their own, any few
// failures among many nodes would stop one of them.
//
// Votes are added before others are taken away, and a majority is alive after each step.
func VnodeMembers(m, root consensus.Membership, live func(ident.StoreID) bool) (c consensus.Change, any bool) {
	if m.Joint() || root.Joint() || len(root.Members) == 0 {
		return c, false
	}
	for _, r := range root.Members {
		switch id, in := m.Find(r.Store); {
		case !live(r.Store):
		case !in:
			c.Learners = append(c.Learners, r.Store)
		case root.Voter(r.ID) && !m.Voter(id):
			c.Voters = append(c.Voters, r.Store)
		}
	}
	for _, r := range m.Members {
		if _, in := root.Find(r.Store); !in && !m.Voter(r.ID) {
			c.Remove = append(c.Remove, r.Store)
		}
	}
	if len(c.Learners)+len(c.Voters)+len(c.Remove) > 0 {
		return c, true
	}
	if store, ok := surplus(m.Voters(), root.Voters(), live); ok {
		c.Remove = []ident.StoreID{store}
	}
	return c, len(c.Remove) > 0
}

// surplus is a voter that is not wanted and can be done without, a dead one first.
func surplus(voters, wanted []ident.StoreID, live func(ident.StoreID) bool) (store ident.StoreID, any bool) {
	if len(voters) <= len(wanted) {
		return store, false
	}
	living := 0
	for _, s := range voters {
		if live(s) {
			living++
		}
		if !slices.Contains(wanted, s) && (store.IsZero() || !live(s)) {
			store = s
		}
	}
	return store, !live(store) || living-1 > (len(voters)-1)/2
}

// VnodeLeader is the voter that should lead a vnode: they take turns.
func VnodeLeader(v catalog.Vnode, m consensus.Membership) ident.StoreID {
	voters := m.Voters()
	if len(voters) == 0 {
		return ident.StoreID{}
	}
	slices.SortFunc(voters, func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
	return voters[int(v)%len(voters)]
}
