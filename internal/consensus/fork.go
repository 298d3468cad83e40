package consensus

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// beginning is the index at which a group begins: its first entry is the one behind it.
const beginning = 1

// Fork begins a group as an entry of its parent says: each member of the parent does so when it applies
// that entry, with a state machine that it takes from the parent's. The group has the members that the
// parent has there. The driver has called Applied for the changes of members before the entry.
//
// It says false if the group goes on as it is. An entry is applied again after a restart, and a group
// that began again would forget its votes (C3).
//
// Nothing is written before the group has something to promise, see Persist.Forked: until then the
// parent's log has all that it takes to fork again.
func (h *Host) Fork(id GroupID, entry uint64) (s State, forked bool, err error) {
	parent, err := h.find(h.cfg.Parent(id))
	if err != nil {
		return s, false, err
	}
	if entry <= parent.snapped.Index {
		return s, false, nil // a snapshot has overtaken the entry, so that others have the group
	}
	s = State{
		Self: parent.self, Meta: Meta{Index: beginning, Term: 1, Membership: parent.membership()},
		Hard: raftpb.HardState{Term: 1, Commit: beginning}, Forked: true,
	}
	if g := h.groups[id]; g != nil {
		if g.self != s.Self || g.seen.Commit > 0 {
			return s, false, nil
		}
		// It has joined a moment before it would have forked, and has nothing but its vote.
		s.Hard.Term, s.Hard.Vote = max(g.seen.Term, 1), g.seen.Vote
		if err := h.Remove(id); err != nil {
			return s, false, err
		}
	}
	g, err := h.add(id, s)
	if err != nil {
		return s, false, err
	}
	if parent.leading() {
		g.eager = h.cfg.ElectionTicks
		g.campaign()
	}
	return s, true, nil
}

// hurry has the parent's leader campaign at each tick in a group that nobody has led yet: the others fork
// a moment later, and may have missed its first call.
func (g *group) hurry() {
	if g.eager == 0 {
		return
	}
	if g.eager--; g.seen.Term == 1 && g.seen.Lead == raft.None {
		g.campaign()
	}
}

// withholds says that the group gives nobody a snapshot, since a group that was forked from it has not
// committed anything yet. Whoever takes the snapshot does not fork, and what the new group began with
// could be left to a minority (C3).
func (g *group) withholds() bool {
	for _, id := range g.h.order {
		if g.h.cfg.Parent(id) == g.id && g.h.groups[id].seen.Commit == beginning {
			return true
		}
	}
	return false
}
