package multiraft

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
)

// group is this host's member of one Raft group.
type group struct {
	h    *Host
	id   GroupID
	self PeerID
	rn   *raft.RawNode
	log  *entryLog

	dirty, gone bool
	seen        raft.BasicStatus // raft's status after the last input
	roleChanged bool
	elapsed     int             // ticks since the last contact with a leader
	timeout     int             // value of elapsed at which to campaign
	eagerTicks  int             // ticks for which a newly forked group still campaigns on every tick
	yieldTicks  int             // ticks for which a leader keeps looking for a voter to transfer to
	yieldExcept []ident.StoreID // voters that it does not consider
	jointTicks  int             // ticks spent as an idle leader in a joint configuration
	learnerBeat learnerBeat

	// These flags apply to a group that was split off from a parent group. unwritten is set until its initial
	// state has been queued for the disk, and unstored until that state is durable.
	unwritten, unstored bool

	delivered    uint64 // last index delivered in Ready.Committed or by a snapshot
	applied      uint64
	lastSnapshot Meta // the state at which the group started here, or its last received snapshot
	// lastHardState is the hard state most recently queued for the disk.
	lastHardState raftpb.HardState
	// durableCommit is the commit index that is known to be synced to disk, and syncingCommit is the one being
	// synced. The waiting field holds committed entries that are held back, because a membership change is
	// delivered only once a commit index that covers it is durable.
	durableCommit, syncingCommit uint64
	waiting                      []raftpb.Message
	// applying holds the entries that were delivered but are not applied yet.
	applying []applyBatch
	// history lists the group's recent memberships, each with the log index at which it took effect, so that a
	// snapshot at an earlier index gets the right one. The last element is the current membership.
	history []configAt
	// unknownSenders holds peers that sent messages but are not in the membership. A joining member has no
	// other way to address its leader.
	unknownSenders []Member

	inflight      []proposal // in index order
	inflightBytes int
	tokens        map[Token]bool
	reads         []read // in ascending order of number
	transfers     []*transfer
	incoming      *incomingSnapshot
	received      *Snapshot // the snapshot that raft is currently restoring
	wantedAge     int       // ticks since a snapshot was requested from the driver
	offerAge      int       // ticks for which the offered snapshot has been unused
}

type applyBatch struct {
	last      uint64
	changes   []raftpb.Entry
	responses []raftpb.Message
}

type configAt struct {
	index      uint64
	membership Membership
}

// maxUnknownSenders limits group.unknownSenders. The oldest is evicted first.
const maxUnknownSenders = 16

func compareGroups(a, b GroupID) int { return cmp.Compare(a, b) }

func (g *group) membership() Membership { return g.history[len(g.history)-1].membership }

func (g *group) leading() bool { return g.seen.RaftState == raft.StateLeader }

// leader returns the leader's store, or zero if it is unknown.
func (g *group) leader() ident.StoreID {
	s, _ := g.storeOf(PeerID(g.seen.Lead))
	return s
}

func (g *group) storeOf(id PeerID) (ident.StoreID, bool) {
	if s, ok := g.membership().StoreOf(id); ok {
		return s, true
	}
	for _, m := range g.unknownSenders {
		if m.ID == id {
			return m.Store, true
		}
	}
	return ident.StoreID{}, false
}

// checkSender reports whether a Raft peer ID is consistent with the store that sent the message. For an unknown
// peer ID it records the store and returns true.
func (g *group) checkSender(id PeerID, store ident.StoreID) bool {
	if s, ok := g.storeOf(id); ok {
		return s == store
	}
	if len(g.unknownSenders) == maxUnknownSenders {
		g.unknownSenders = g.unknownSenders[1:]
	}
	g.unknownSenders = append(slices.Clip(g.unknownSenders), Member{ID: id, Store: store})
	return true
}

// step passes a message from another member to raft. It drops unexpected types: proposals are never forwarded,
// and snapshots arrive as chunks.
func (g *group) step(m raftpb.Message) {
	switch m.Type {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow, raftpb.MsgReadIndexResp:
	case raftpb.MsgReadIndex:
		// Only the leader may handle a ReadIndex request. A follower would forward it under the requester's
		// peer ID, and the leader would then wrongly associate that ID with the follower's store. The follower
		// would receive messages meant for the requester, conclude that it had been given a new peer ID, and
		// discard its own votes.
		if len(m.Entries) != 1 || !g.leading() || !g.canServeReads() {
			return
		}
	default:
		return
	}
	if isVoteRejection(&m) {
		g.commitByVote(&m)
	}
	g.input(m)
}

// input passes a message to raft without filtering it, and handles the resulting state changes.
func (g *group) input(m raftpb.Message) {
	// An error means that raft dropped the message, which the sender handles like network loss.
	_ = g.rn.Step(m)
	g.observe()
	switch m.Type {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if m.From == g.seen.Lead && m.Term == g.seen.Term {
			g.elapsed = 0
		}
	}
}

// observe reacts to changes in raft's status since the last input.
func (g *group) observe() {
	g.h.markDirty(g)
	was, is := g.seen, g.rn.BasicStatus()
	g.seen = is
	if was.Term != is.Term || was.RaftState != is.RaftState {
		g.resetElectionTimer()
	}
	if was.Vote != is.Vote {
		g.elapsed = 0
	}
	if was.Term != is.Term || was.Lead != is.Lead {
		g.roleChanged = true
	}
	if was.RaftState == raft.StateLeader && (is.RaftState != raft.StateLeader || was.Term != is.Term) {
		g.clearLeaderState()
	}
}

// clearLeaderState completes the proposals in flight as Unknown and cancels snapshot transfers.
func (g *group) clearLeaderState() {
	for _, p := range g.inflight {
		g.outcome(p, Unknown, 0)
	}
	g.inflight, g.inflightBytes = nil, 0
	clear(g.tokens)
	g.h.transfers -= len(g.transfers)
	g.transfers = nil
	g.log.snapshot, g.log.wanted, g.wantedAge = nil, false, 0
}

// drainReady moves raft's pending output into the host's next Ready.
func (g *group) drainReady() {
	next := &g.h.next
	for g.rn.HasReady() {
		rd := g.rn.Ready()
		for _, m := range rd.Messages {
			switch {
			case m.To == raft.LocalAppendThread:
				g.append(m)
			case m.To == raft.LocalApplyThread:
				g.commit(m)
			case m.Type == raftpb.MsgSnap:
				g.beginTransfer(m)
			default:
				g.send(m)
			}
		}
		for _, s := range rd.ReadStates {
			g.readAt(s)
		}
	}
	g.learnerBeat.drained()
	g.answerReads()
	if g.needsSnapshotRequest() {
		g.wantedAge = 1
		next.SnapshotsWanted = append(next.SnapshotsWanted, g.id)
	}
	if g.roleChanged {
		g.roleChanged = false
		next.Roles = append(next.Roles, Role{
			Group: g.id, Term: g.seen.Term, Leader: PeerID(g.seen.Lead),
			Store: g.leader(), Leading: g.leading(),
		})
	}
}

// needsSnapshotRequest reports whether the driver still has to be asked for a snapshot.
func (g *group) needsSnapshotRequest() bool {
	return g.log.wanted && g.wantedAge == 0 && !g.withholdsSnapshot()
}

func (g *group) send(m raftpb.Message) {
	if g.skipsHeartbeat(&m) {
		return
	}
	if isVoteRejection(&m) {
		g.attachCommit(&m)
	}
	if s, ok := g.storeOf(PeerID(m.To)); ok && s != g.h.cfg.Store {
		g.h.out.raft(s, g.id, m)
	}
}

// append queues the storage write that raft requests in m.
func (g *group) append(m raftpb.Message) {
	p := Persist{Group: g.id, Self: g.self, Entries: m.Entries}
	p.Hard = raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	if m.Snapshot != nil && g.received != nil && g.received.Meta.Index == m.Snapshot.Metadata.Index {
		p.Snapshot = g.received
		g.installed(p.Snapshot.Meta)
	}
	if g.unwritten {
		if p.Forked, g.unwritten = true, false; raft.IsEmptyHardState(p.Hard) {
			p.Hard = g.lastHardState
		}
	}
	if len(p.Entries) == 0 && raft.IsEmptyHardState(p.Hard) && p.Snapshot == nil && len(g.h.queue) == 0 && len(g.h.writes) == 0 {
		// No write is in flight, so the responses have nothing to wait for.
		g.respond(m.Responses)
		return
	}
	// Sync a new term or vote even if no response waits for it now. Later messages rely on it without a write
	// of their own.
	w := write{g: g, persist: p, responses: m.Responses}
	w.sync = len(m.Responses) > 0 || len(p.Entries) > 0 || p.Snapshot != nil || p.Forked
	if !raft.IsEmptyHardState(p.Hard) {
		w.sync = w.sync || p.Hard.Term != g.lastHardState.Term || p.Hard.Vote != g.lastHardState.Vote
		g.lastHardState = p.Hard
	}
	g.h.write(w)
}

// installed resets the group's state to a snapshot that raft has accepted.
func (g *group) installed(m Meta) {
	g.delivered = max(g.delivered, m.Index)
	g.lastSnapshot = m
	g.history = []configAt{{m.Index, m.Membership}}
	// The snapshot includes the entries that were being applied. Skip their membership changes, because raft
	// already has the snapshot's configuration.
	for _, a := range g.applying {
		g.respond(a.responses)
	}
	for _, m := range g.waiting {
		g.respond(m.Responses)
	}
	g.applying, g.waiting = nil, nil
	g.applied = max(g.applied, m.Index)
}

// stored adds a completed write to the in-memory log and releases the responses that were waiting for it.
func (g *group) stored(w write) {
	if s := w.persist.Snapshot; s != nil && s.Meta.Index > g.log.base.Index { // Bootstrap's snapshot is already installed
		g.log.restore(s.Meta)
	}
	g.unstored = g.unstored && !w.persist.Forked
	g.log.append(w.persist.Entries)
	if !raft.IsEmptyHardState(w.persist.Hard) {
		g.log.hard = w.persist.Hard
	}
	if w.sync {
		g.durableCommit = max(g.durableCommit, w.persist.Hard.Commit)
		g.deliverCommitted()
	}
	g.respond(w.responses)
}

func (g *group) respond(ms []raftpb.Message) {
	for _, m := range ms {
		if m.To == uint64(g.self) {
			g.input(m)
		} else {
			g.send(m)
		}
	}
}

// commit queues committed entries from raft for delivery. A membership change is delivered only after a commit
// index that covers it is durable. Otherwise a crash could lose the commit index and the store would restart
// with the previous membership. If it was the only voter then, it would elect itself in a term in which the
// others have their own leader.
func (g *group) commit(m raftpb.Message) {
	g.waiting = append(g.waiting, m)
	g.deliverCommitted()
}

func (g *group) deliverCommitted() {
	for len(g.waiting) > 0 {
		m := g.waiting[0]
		if !g.syncCommit(lastChange(m.Entries)) {
			return
		}
		g.waiting = g.waiting[1:]
		g.apply(m)
	}
}

// syncCommit reports whether the durable commit index has reached index, which must be committed. If not, it starts a write.
func (g *group) syncCommit(index uint64) bool {
	if index > max(g.durableCommit, g.syncingCommit) {
		g.syncingCommit = index
		g.lastHardState.Commit = max(g.lastHardState.Commit, index)
		g.h.write(write{g: g, persist: Persist{Group: g.id, Self: g.self, Hard: g.lastHardState}, sync: true})
	}
	return index <= g.durableCommit
}

// lastChange returns the index of the last membership change in es, or 0.
func lastChange(es []raftpb.Entry) uint64 {
	for _, e := range slices.Backward(es) {
		if e.Type != raftpb.EntryNormal {
			return e.Index
		}
	}
	return 0
}

// apply delivers committed entries in the next Ready.
func (g *group) apply(m raftpb.Message) {
	c := Committed{Group: g.id, Entries: make([]Entry, 0, len(m.Entries))}
	a := applyBatch{responses: m.Responses}
	for _, e := range m.Entries {
		out := Entry{Index: e.Index, Term: e.Term, Kind: Noop}
		switch {
		case e.Type != raftpb.EntryNormal:
			out.Kind = MembersChange
			a.changes = append(a.changes, e)
		case len(e.Data) > 0:
			token, data, err := decodeEntry(e.Data)
			if err != nil {
				panic("multiraft: read committed entry: " + err.Error())
			}
			out.Kind, out.Token, out.Data = Command, token, data
		}
		c.Entries = append(c.Entries, out)
		a.last = e.Index
		g.completeProposal(e)
	}
	g.delivered = a.last
	g.applying = append(g.applying, a)
	g.h.next.Committed = append(g.h.next.Committed, c)
}

// appliedTo applies the membership changes up to index, and notifies raft of fully applied batches.
func (g *group) appliedTo(index uint64) {
	g.applied = max(g.applied, index)
	for len(g.applying) > 0 {
		a := &g.applying[0]
		for len(a.changes) > 0 && a.changes[0].Index <= index {
			e := a.changes[0]
			a.changes = a.changes[1:]
			g.applyConfChange(e)
		}
		if a.last > index {
			return
		}
		responses := a.responses
		g.applying = g.applying[1:]
		g.respond(responses)
	}
}
