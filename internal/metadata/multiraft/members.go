package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Change is a membership change. Each store may appear in it only once.
type Change struct {
	// Voters lists the stores to add as voters, or to promote from learners.
	Voters []ident.StoreID
	// Learners lists the stores to add as non-voting members.
	Learners []ident.StoreID
	// Remove lists the stores to remove.
	Remove []ident.StoreID
}

// ChangeMembers proposes an atomic membership change. A change of several members goes through a joint
// configuration, which the group leaves automatically. Errors and outcomes are as for Propose. Decided means
// that the change is committed, and Members reflects it once it is applied locally.
//
// It returns status.ConditionFailed if another change is in progress, if there is nothing to change, if too few
// of the remaining voters are responding, or if the change removes this leader. In the last case it starts a
// leadership transfer, and the next leader must make the change. A removed leader cannot be elected again; if
// it were partitioned with entries that the others lack, it would deny its vote to members that still need it.
func (h *Host) ChangeMembers(id GroupID, token Token, c Change) error {
	g, err := h.leadingGroup(id)
	if err != nil {
		return err
	}
	if g.tokens[token] {
		return nil
	}
	if m := g.membership(); slices.Contains(c.Remove, h.cfg.Store) && len(m.State.Voters) > 1 {
		g.transferToBestVoter(c.Remove...)
		return status.New(status.ConditionFailed, "group %s: leadership must be transferred before the leader is removed", id)
	}
	cc, rows, err := g.plan(c)
	if err != nil {
		return err
	}
	if !g.keepsQuorum(c) {
		return status.New(status.ConditionFailed, "group %s: too few of the remaining voters have responded recently", id)
	}
	cc.Context = encodeAddedMembers(token, rows)
	data, err := cc.Marshal()
	if err != nil {
		return status.New(status.Internal, "group %s: change membership: %w", id, err)
	}
	return g.propose(token, raftpb.Entry{Type: raftpb.EntryConfChangeV2, Data: data})
}

// keepsQuorum reports whether a majority of the voters after a change have responded to this leader recently.
// It is true for any change that removes no voter. The caller's view of which nodes are alive can be stale, and
// removing a live voter while keeping a dead one could stop the group permanently.
func (g *group) keepsQuorum(c Change) bool {
	m := g.membership()
	before := m.Voters()
	after := slices.DeleteFunc(slices.Clone(before), func(s ident.StoreID) bool { return slices.Contains(c.Remove, s) })
	if len(after) == len(before) {
		return true
	}
	for _, s := range c.Voters {
		if !slices.Contains(after, s) {
			after = append(after, s)
		}
	}
	active := 0
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if s, ok := m.StoreOf(PeerID(id)); ok && slices.Contains(after, s) && (p.RecentActive || PeerID(id) == g.self) {
			active++
		}
	})
	return active > len(after)/2
}

// plan translates a Change into a raft configuration change and assigns peer IDs to new members. Raft accepts
// the result only if the membership it is based on is the latest in the log.
func (g *group) plan(c Change) (cc raftpb.ConfChangeV2, added []Member, err error) {
	m := g.membership()
	next := m.Next
	voters := slices.Clone(m.State.Voters)
	members := len(m.Members)
	named := map[ident.StoreID]bool{}
	peer := func(s ident.StoreID) (PeerID, bool) {
		if id, ok := m.Find(s); ok {
			return id, true
		}
		id := next
		next++
		members++
		added = append(added, Member{ID: id, Store: s})
		return id, false
	}
	for _, s := range slices.Concat(c.Voters, c.Learners, c.Remove) {
		if s.IsZero() || named[s] {
			return cc, nil, invalid(g.id, "store ID %s is zero or appears twice in the membership change", s)
		}
		named[s] = true
	}
	add := func(t raftpb.ConfChangeType, id PeerID) {
		cc.Changes = append(cc.Changes, raftpb.ConfChangeSingle{Type: t, NodeID: uint64(id)})
	}
	for _, s := range c.Voters {
		if id, _ := peer(s); !m.Voter(id) {
			add(raftpb.ConfChangeAddNode, id)
			voters = append(voters, uint64(id))
		}
	}
	for _, s := range c.Learners {
		id, known := peer(s)
		if known && m.Voter(id) {
			return cc, nil, invalid(g.id, "store %s is a voter and must be removed before it can become a learner", s)
		}
		if !known {
			add(raftpb.ConfChangeAddLearnerNode, id)
		}
	}
	for _, s := range c.Remove {
		if id, ok := m.Find(s); ok {
			add(raftpb.ConfChangeRemoveNode, id)
			voters = slices.DeleteFunc(voters, func(v uint64) bool { return v == uint64(id) })
			members--
		}
	}
	switch {
	case len(cc.Changes) == 0:
		return cc, nil, status.New(status.ConditionFailed, "group %s: the membership change has no effect", g.id)
	case len(voters) == 0:
		return cc, nil, invalid(g.id, "the membership change would leave no voters")
	case members > g.h.cfg.MaxMembers:
		return cc, nil, status.New(status.LimitReached, "group %s: %d members exceed the limit of %d", g.id, members, g.h.cfg.MaxMembers)
	}
	return cc, added, nil
}

// applyConfChange applies a committed membership change.
func (g *group) applyConfChange(e raftpb.Entry) {
	var cc raftpb.ConfChangeV2
	if err := cc.Unmarshal(e.Data); err != nil {
		panic("multiraft: decode committed membership change: " + err.Error())
	}
	_, rows, err := decodeAddedMembers(cc.Context)
	if err != nil {
		panic("multiraft: decode committed membership change: " + err.Error())
	}
	before := g.membership()
	state := g.rn.ApplyConfChange(cc)
	g.history = append(g.history, configAt{e.Index, before.after(*state, rows)})
	g.log.minimum = e.Index
	g.dropTransfers()
	g.observe()
}

// Members returns the membership as applied on this host.
func (h *Host) Members(id GroupID) (Membership, error) {
	g, err := h.find(id)
	if err != nil {
		return Membership{}, err
	}
	return g.membership(), nil
}
