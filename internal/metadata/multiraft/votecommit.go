package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// A removed voter can be the only member that knows that its removal is committed: the leader may crash before
// its own commit index is durable, and lose the unsynced end of its log too. After its restart the leader still
// needs the removed voter's vote, which is denied because the removed voter has the longer log. The removed
// voter cannot campaign, so the group would never have a leader again.
//
// A member that is not a voter therefore attaches its commit index to each vote that it rejects. The candidate
// commits up to there, applies the membership change and campaigns without that vote. Older versions ignore the
// two fields.

func isVoteRejection(m *raftpb.Message) bool {
	return m.Reject && (m.Type == raftpb.MsgPreVoteResp || m.Type == raftpb.MsgVoteResp)
}

// attachCommit adds this member's commit index, and the term of that entry, to a vote rejection. It does
// nothing if this member is a voter.
func (g *group) attachCommit(m *raftpb.Message) {
	if g.membership().Voter(g.self) {
		return
	}
	if term, err := g.log.Term(g.seen.Commit); err == nil {
		m.Commit, m.LogTerm = g.seen.Commit, term
	}
}

// commitByVote advances the commit index to the one attached to a vote rejection, if the local log has the same
// entry at that index.
func (g *group) commitByVote(m *raftpb.Message) {
	if m.Commit <= g.seen.Commit || g.seen.Lead != 0 || g.writing() {
		return
	}
	if term, err := g.log.Term(m.Commit); err != nil || term != m.LogTerm {
		return
	}
	// Raft accepts a commit index only from a leader, so pass it in as a heartbeat from the sender, and then
	// make raft forget that leader again.
	_ = g.rn.Step(raftpb.Message{Type: raftpb.MsgHeartbeat, From: m.From, To: uint64(g.self), Term: g.seen.Term, Commit: m.Commit})
	_ = g.rn.ForgetLeader()
	g.observe()
}

// writing reports whether the group has writes that are not stored yet, so that raft's log may differ from the
// stored one. A commit index from a vote rejection is ignored in that case, and arrives again with the next
// campaign.
func (g *group) writing() bool {
	own := func(w write) bool { return w.g == g }
	return g.rn.HasReady() || slices.ContainsFunc(g.h.writes, own) ||
		slices.ContainsFunc(g.h.queue, func(b batch) bool { return slices.ContainsFunc(b.writes, own) })
}
