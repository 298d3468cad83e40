package planner

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

const (
	// VnodeTopics is the default number of topics at which a vnode is split.
	VnodeTopics = 25_000
	// rangesPerTopic is the number of ranges that count as one topic when deciding whether a vnode is large
	// enough to split.
	rangesPerTopic = 10
)

// Outgrown returns the child vnodes to add in order to split each vnode that has reached the given number of
// topics, or ten times as many ranges.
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

// VnodeMembers returns the next membership change that brings a vnode's Raft group closer to the membership of
// the root vnode's group, which must be up to date. Sharing one set of voters lets all vnodes survive the same
// failures. With independent sets, even a few failures in a large cluster would probably leave some vnode
// without a majority. Voters are added before others are removed, and a majority is live after each step.
func VnodeMembers(m, root multiraft.Membership, live func(ident.StoreID) bool) (c multiraft.Change, any bool) {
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
	if last := root.Voters(); len(last) == 1 && live(last[0]) {
		// Do not pass through a group of two voters, which tolerates no failure.
		c.Remove = slices.DeleteFunc(m.Voters(), func(s ident.StoreID) bool { return s == last[0] })
	} else if store, ok := surplus(m.Voters(), root.Voters(), live); ok {
		c.Remove = []ident.StoreID{store}
	}
	return c, len(c.Remove) > 0
}

// surplus returns a voter that is not in the desired set, preferring a dead one, and reports whether it can be
// removed without losing a live majority.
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

// VnodeLeader returns the preferred leader of a vnode. Vnodes are assigned to the voters round-robin.
func VnodeLeader(v catalog.Vnode, m multiraft.Membership) ident.StoreID {
	voters := m.Voters()
	if len(voters) == 0 {
		return ident.StoreID{}
	}
	slices.SortFunc(voters, func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
	return voters[int(v)%len(voters)]
}
