package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/quirelog/quire/internal/base/ident"
)

// tick advances the group's clock. Only a leader calls the raft library's Tick. Other members count election
// ticks here, because the library's random timeouts cannot be seeded for simulations.
func (g *group) tick() {
	g.ageReads()
	g.ageTransfers()
	if g.leading() {
		g.learnerBeat.ticks++
		g.continueYield() // before the tick, which may reset the voters' activity
		g.rn.Tick()
		g.observe()
		g.leaveJoint()
		g.transferIfRemoved()
		return
	}
	g.yieldTicks = 0
	// TickQuiesced only advances the clock with which a follower checks its leader's lease. It is deprecated,
	// but it is the only way to do that without triggering an election on an unseeded timeout.
	g.rn.TickQuiesced()
	g.campaignAfterFork()
	if g.elapsed++; g.elapsed >= g.timeout {
		g.resetElectionTimer()
		g.campaign()
	}
}

// resetElectionTimer restarts the election timer with a new random timeout.
func (g *group) resetElectionTimer() {
	g.elapsed = 0
	g.timeout = g.h.cfg.ElectionTicks + int(g.h.cfg.Random.Uint64()%uint64(g.h.cfg.ElectionTicks))
}

func (g *group) campaign() {
	// Raft starts with a pre-vote, and ignores the call if this member cannot lead.
	_ = g.rn.Campaign()
	g.observe()
}

// leaveJoint proposes to leave a joint configuration in which the group is stuck. Raft proposes that itself
// when an entry is applied, but drops the proposal during a leadership transfer. If the transfer fails and
// nothing else is proposed, raft never tries again.
func (g *group) leaveJoint() {
	if !g.membership().Joint() || g.applied < g.seen.Commit || !g.leading() {
		g.jointTicks = 0
		return
	}
	if g.jointTicks++; g.jointTicks > g.h.cfg.ElectionTicks {
		g.jointTicks = 0
		g.input(raftpb.Message{
			Type: raftpb.MsgProp, From: uint64(g.self),
			Entries: []raftpb.Entry{{Type: raftpb.EntryConfChangeV2}},
		})
	}
}

// transferIfRemoved transfers leadership if this leader is no longer a voter, which happens when it was elected
// before its removal committed. It keeps leading until the transfer succeeds. If it simply stepped down, it
// might be the only member that knows the change is committed. The others would still use the old membership,
// and might be unable to elect a leader without it.
func (g *group) transferIfRemoved() {
	if g.leading() && !g.membership().Voter(g.self) && !g.membership().Joint() {
		g.transferToBestVoter()
	}
}

// transferToBestVoter transfers leadership to the recently active voter with the longest log, if there is one.
// It skips the given stores.
func (g *group) transferToBestVoter(except ...ident.StoreID) {
	if g.seen.LeadTransferee != 0 {
		return
	}
	m, best, match := g.membership(), uint64(0), uint64(0)
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		store, _ := m.StoreOf(PeerID(id))
		if p.RecentActive && p.Match > match && PeerID(id) != g.self && m.Voter(PeerID(id)) && !slices.Contains(except, store) {
			best, match = id, p.Match
		}
	})
	if best != 0 {
		g.rn.TransferLeader(best)
		g.observe()
	}
}

// Campaign starts an election at once, if this host is a voter. A driver calls it after bootstrapping a
// single-member group.
func (h *Host) Campaign(id GroupID) error {
	g, err := h.find(id)
	if err != nil {
		return err
	}
	g.campaign()
	return nil
}

// TransferToBestVoter transfers leadership from this host to the recently active voter with the longest log, other than
// the given stores. The caller should repeat it until the leader changes, because there may be no such voter
// yet or the message may be lost.
func (h *Host) TransferToBestVoter(id GroupID, except ...ident.StoreID) error {
	g, err := h.leadingGroup(id)
	if err == nil {
		g.yieldTicks, g.yieldExcept = h.cfg.ElectionTicks, except
		g.continueYield()
	}
	return err
}

// continueYield tries to start the transfer that TransferToBestVoter has asked for. Raft marks all voters as inactive
// once in each election timeout, so a caller with the same period could otherwise miss them every time.
func (g *group) continueYield() {
	if g.yieldTicks == 0 {
		return
	}
	g.yieldTicks--
	if g.transferToBestVoter(g.yieldExcept...); g.seen.LeadTransferee != 0 {
		g.yieldTicks = 0
	}
}

// TransferIfCaughtUp transfers leadership to a voter if it is recently active and has all committed entries,
// and otherwise does nothing. Proposals are rejected during the transfer.
func (h *Host) TransferIfCaughtUp(id GroupID, store ident.StoreID) error {
	g, err := h.leadingGroup(id)
	if err != nil {
		return err
	}
	to, _ := g.membership().Find(store)
	ready := false
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		ready = ready || PeerID(id) == to && p.RecentActive && p.Match >= g.seen.Commit
	})
	if !ready {
		return nil
	}
	return h.TransferLeader(id, to)
}

// TransferLeader transfers leadership to another voter. Proposals are rejected until that voter leads or
// ElectionTicks have passed.
func (h *Host) TransferLeader(id GroupID, to PeerID) error {
	g, err := h.leadingGroup(id)
	if err != nil {
		return err
	}
	if !g.membership().Voter(to) {
		return invalid(id, "peer %d is not a voter", to)
	}
	g.rn.TransferLeader(uint64(to))
	g.observe()
	return nil
}
