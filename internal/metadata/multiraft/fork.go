package multiraft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// initialIndex is the index of a new group's initial state. Its first entry has the next index.
const initialIndex = 1

// Fork creates a group from its parent. Every member of the parent calls it when it applies the parent's log
// entry at index entry, and derives the new state machine from the parent's. The new group has the parent's
// membership at that entry, so the driver must have called Applied for all earlier membership changes.
//
// forked is false if the group already exists, or if a snapshot of the parent has superseded the entry. Entries
// are applied again after a restart, and a group that was recreated would forget its votes (C3).
//
// Nothing is written until the group has state of its own to persist; see Persist.Forked. Until then, the
// parent's log is enough to fork it again.
func (h *Host) Fork(id GroupID, entry uint64) (s State, forked bool, err error) {
	parent, err := h.find(h.cfg.Parent(id))
	if err != nil {
		return s, false, err
	}
	if entry <= parent.lastSnapshot.Index {
		return s, false, nil // a snapshot has superseded the entry, so the group already exists on other members
	}
	s = State{
		Self: parent.self, Meta: Meta{Index: initialIndex, Term: 1, Membership: parent.membership()},
		Hard: raftpb.HardState{Term: 1, Commit: initialIndex}, Forked: true,
	}
	if g := h.groups[id]; g != nil {
		if g.self != s.Self || g.seen.Commit > 0 {
			return s, false, nil
		}
		// The local member already exists, because this store joined the group just before forking it. It has
		// no log yet, so only its term and vote must be carried over.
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
		g.eagerTicks = h.cfg.ElectionTicks
		g.campaign()
	}
	return s, true, nil
}

// campaignAfterFork speeds up the first election in a Raft group that was just split off from a parent group.
// The parent's leader campaigns on every tick until an election starts, because the other members create the
// group slightly later and may have missed the first vote request.
func (g *group) campaignAfterFork() {
	if g.eagerTicks == 0 {
		return
	}
	if g.eagerTicks--; g.seen.Term == 1 && g.seen.Lead == raft.None {
		g.campaign()
	}
}

// withholdsSnapshot reports whether the group must not send snapshots, because a child group that was split off
// from it has not committed anything yet. A member that installs the snapshot never applies the log entry that
// creates the child, which could leave the child's initial state on only a minority (C3).
func (g *group) withholdsSnapshot() bool {
	for _, id := range g.h.order {
		if g.h.cfg.Parent(id) == g.id && g.h.groups[id].seen.Commit == initialIndex {
			return true
		}
	}
	return false
}
