package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// learnerBeat paces a leader's heartbeats to the learners that have all committed entries.
//
// Raft sends a heartbeat to every member on each heartbeat tick and for each ReadIndex request, and in a large
// cluster nearly all members are learners. A learner's response counts towards no quorum, and a learner never
// campaigns, so it needs heartbeats only to learn of the leader and to reveal a lost message. Two in each election
// timeout are enough for that, and keep the learner marked as active. Dropping the others is safe, because Raft
// tolerates the loss of any message.
type learnerBeat struct {
	// ticks is the number of ticks since heartbeats were last sent to the up-to-date learners.
	ticks int
	// sending is set from the first heartbeat that is sent to an up-to-date learner until drained is called.
	sending bool
}

// drained restarts the interval if heartbeats have just been sent to the up-to-date learners. It must be called after
// raft's pending messages have been sent.
func (b *learnerBeat) drained() {
	if b.sending {
		*b = learnerBeat{}
	}
}

// skipsHeartbeat reports whether m is a heartbeat to an up-to-date learner that is not due for one.
func (g *group) skipsHeartbeat(m *raftpb.Message) bool {
	// A heartbeat carries the leader's commit index only if the receiver has acknowledged that entry.
	if m.Type != raftpb.MsgHeartbeat || m.Commit < g.seen.Commit || !slices.Contains(g.membership().State.Learners, m.To) {
		return false
	}
	if g.learnerBeat.ticks < g.h.cfg.ElectionTicks/2 {
		return true
	}
	g.learnerBeat.sending = true
	return false
}
