package multiraft

import (
	"slices"

	"github.com/zeebo/xxh3"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/quirelog/quire/status"
)

// transfer is an outgoing snapshot for one member. One chunk is in flight at a time. An acknowledgement
// triggers the next chunk, and a timeout a retransmission.
type transfer struct {
	to   PeerID
	snap *Snapshot
	sum  uint64 // checksum of the snapshot's data
	next int    // number of bytes acknowledged
	idle int    // ticks since the last chunk was sent
	age  int    // ticks since the last progress
}

// incomingSnapshot is a partly received snapshot.
type incomingSnapshot struct {
	from PeerID
	term uint64
	meta Meta
	data []byte
}

// Meta returns the term and membership to store with a snapshot taken at the given log index. The entry at that
// index must have been applied and must still be in the in-memory log.
func (h *Host) Meta(id GroupID, index uint64) (Meta, error) {
	g, err := h.find(id)
	if err != nil {
		return Meta{}, err
	}
	return g.meta(index)
}

func (g *group) meta(index uint64) (Meta, error) {
	term, err := g.log.Term(index)
	if index == g.lastSnapshot.Index { // the snapshot may not have reached the log yet
		term, err = g.lastSnapshot.Term, nil
	}
	if err != nil || index > g.applied || index < g.history[0].index {
		return Meta{}, invalid(g.id, "index %d is outside the applied range %d to %d", index, g.history[0].index, g.applied)
	}
	m := Meta{Index: index, Term: term}
	for _, c := range g.history {
		if c.index <= index {
			m.Membership = c.membership
		}
	}
	return m, nil
}

// Compact discards a group's in-memory log up to an applied index. The driver must first have stored a
// snapshot, with its Meta, at that index or later, and may then truncate its on-disk log too. A member that
// needs discarded entries is sent a snapshot, so the driver should keep some entries for slow members.
func (h *Host) Compact(id GroupID, index uint64) error {
	g, err := h.find(id)
	if err != nil {
		return err
	}
	if _, err := g.meta(index); err != nil {
		return err
	}
	if index > g.lastSnapshot.Index || g.log.base.Index >= g.lastSnapshot.Index {
		g.log.compact(index) // not reached while a received snapshot is still being written to disk
	}
	for len(g.history) > 1 && g.history[1].index <= index {
		g.history = g.history[1:]
	}
	g.history[0].index = max(g.history[0].index, index)
	return nil
}

// LogSize returns the size of a group's in-memory log, which the driver uses to decide when to compact.
func (h *Host) LogSize(id GroupID) (entries, bytes int, err error) {
	g, err := h.find(id)
	if err != nil {
		return 0, 0, err
	}
	return len(g.log.entries), g.log.bytes, nil
}

// Behind reports whether this host leads the group and some member still needs the entry at index. A member
// that is receiving a snapshot needs the entries after it. The driver should keep such entries for a while: if
// they are compacted faster than a snapshot transfers, the member needs one snapshot after another.
func (h *Host) Behind(id GroupID, index uint64) (behind bool) {
	g := h.groups[id]
	if g == nil || !g.leading() {
		return false
	}
	g.rn.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
		behind = behind || max(p.Match, p.PendingSnapshot) < index
	})
	return behind
}

// Durable returns what a Raft group has on disk: its hard state (term, vote and commit index) and the log
// entries that follow the given index. The log must not have been compacted beyond that index. The result omits
// the group's membership, because the caller already has it. The caller must not modify the entries.
func (h *Host) Durable(id GroupID, index uint64) (State, error) {
	g, err := h.find(id)
	if err != nil {
		return State{}, err
	}
	term, err := g.log.Term(index)
	if err != nil {
		return State{}, invalid(id, "index %d is outside the log range %d to %d", index, g.log.base.Index, g.log.last())
	}
	return State{
		Self: g.self, Meta: Meta{Index: index, Term: term}, Hard: g.log.hard, Forked: g.unstored,
		Entries: slices.Clip(g.log.entries[index-g.log.base.Index:]),
	}, nil
}

// OfferSnapshot supplies a snapshot requested by Ready.SnapshotsWanted: the group's state machine at an applied
// index. The host retains data until the transfers have finished.
func (h *Host) OfferSnapshot(id GroupID, index uint64, data []byte) error {
	g, err := h.find(id)
	if err != nil {
		return err
	}
	if len(data) > h.cfg.MaxSnapshotBytes {
		return status.New(status.LimitReached, "group %s: snapshot of %d bytes exceeds the limit of %d", id, len(data), h.cfg.MaxSnapshotBytes)
	}
	m, err := g.meta(index)
	if err != nil {
		return err
	}
	if !g.log.wanted {
		return nil
	}
	if g.withholdsSnapshot() {
		g.wantedAge = 0 // request it again later
		return nil
	}
	g.log.snapshot, g.log.wanted, g.wantedAge = &Snapshot{Meta: m, Data: data}, false, 0
	return nil
}

// beginTransfer starts sending the snapshot of a MsgSnap in chunks.
func (g *group) beginTransfer(m raftpb.Message) {
	s := g.log.snapshot
	if s == nil || s.Meta.Index != m.Snapshot.Metadata.Index || g.h.transfers >= g.h.cfg.MaxTransfers {
		g.rn.ReportSnapshot(m.To, raft.SnapshotFailure)
		return
	}
	g.endTransfer(PeerID(m.To))
	t := &transfer{to: PeerID(m.To), snap: s, sum: xxh3.Hash(s.Data)}
	g.transfers = append(g.transfers, t)
	g.h.transfers++
	g.sendChunk(t)
}

func (g *group) endTransfer(to PeerID) {
	n := len(g.transfers)
	g.transfers = slices.DeleteFunc(g.transfers, func(t *transfer) bool { return t.to == to })
	g.h.transfers -= n - len(g.transfers)
	if n > 0 && len(g.transfers) == 0 {
		g.log.snapshot = nil
	}
}

// dropTransfers cancels the transfers to peers that are no longer members.
func (g *group) dropTransfers() {
	for _, t := range slices.Clone(g.transfers) {
		if _, ok := g.membership().StoreOf(t.to); !ok {
			g.endTransfer(t.to)
		}
	}
}

func (g *group) sendChunk(t *transfer) {
	t.idle = 0
	store, ok := g.storeOf(t.to)
	if !ok {
		return
	}
	data := t.snap.Data[t.next:min(t.next+g.h.cfg.MaxChunkBytes, len(t.snap.Data))]
	e := g.h.out.to(store, chunkHeadBytes+len(data))
	e.Chunks = append(e.Chunks, Chunk{
		Group: g.id, From: g.self, To: t.to, Term: g.seen.Term, Meta: t.snap.Meta,
		Total: len(t.snap.Data), Sum: t.sum, Offset: t.next, Data: data,
	})
}

// ageTransfers retransmits unacknowledged chunks, and times out stalled transfers, snapshot requests and unused
// snapshots.
func (g *group) ageTransfers() {
	if g.wantedAge > 0 {
		if g.wantedAge++; g.wantedAge > 10*g.h.cfg.ElectionTicks {
			g.wantedAge = 0 // request it again
			g.h.markDirty(g)
		}
	}
	if g.log.snapshot == nil || len(g.transfers) > 0 {
		g.offerAge = 0
	} else if g.offerAge++; g.offerAge > 10*g.h.cfg.ElectionTicks {
		g.log.snapshot = nil // no member needs it any more
	}
	for _, t := range slices.Clone(g.transfers) {
		t.idle++
		t.age++
		switch {
		case t.age > 10*g.h.cfg.ElectionTicks:
			g.endTransfer(t.to)
			g.rn.ReportSnapshot(uint64(t.to), raft.SnapshotFailure)
			g.observe()
		case t.idle > 4*g.h.cfg.HeartbeatTicks:
			g.sendChunk(t)
		}
	}
}

// chunkAck advances a transfer on an acknowledgement.
func (g *group) chunkAck(a ChunkAck) {
	i := slices.IndexFunc(g.transfers, func(t *transfer) bool { return t.to == a.From })
	if i < 0 || a.Term != g.seen.Term || a.Index != g.transfers[i].snap.Meta.Index {
		return
	}
	t := g.transfers[i]
	switch {
	case a.Done:
		g.endTransfer(t.to)
		g.rn.ReportSnapshot(uint64(t.to), raft.SnapshotFinish)
		g.observe()
	case a.Next < 0 || a.Next > len(t.snap.Data):
	case a.Next > t.next:
		t.next, t.age = a.Next, 0
		g.sendChunk(t)
	case a.Next < t.next:
		// The receiver has restarted the transfer, or this acknowledgement is late. Leave the resend to the
		// timer: responding to every acknowledgement would amplify duplicates from the network.
		t.next = a.Next
	}
}

// chunk handles one incoming piece of a snapshot.
func (g *group) chunk(c Chunk) {
	end := c.Offset + len(c.Data)
	if c.Term < g.seen.Term || c.Total < 0 || c.Total > g.h.cfg.MaxSnapshotBytes || c.Offset < 0 || end > c.Total {
		return
	}
	if c.Meta.Index <= g.seen.Commit {
		g.ackChunk(c, c.Total, true)
		return
	}
	a := g.incoming
	if a == nil || a.from != c.From || a.term != c.Term || a.meta.Index != c.Meta.Index || a.meta.Term != c.Meta.Term {
		a = &incomingSnapshot{from: c.From, term: c.Term, meta: c.Meta}
		g.incoming = a
	}
	if c.Offset == len(a.data) {
		a.data = append(a.data, c.Data...)
	}
	if len(a.data) < c.Total {
		g.ackChunk(c, len(a.data), false)
		return
	}
	g.incoming = nil
	if xxh3.Hash(a.data) != c.Sum {
		g.ackChunk(c, 0, false) // restart the transfer
		return
	}
	g.receive(c, a)
	g.ackChunk(c, c.Total, true)
}

// receive passes a complete snapshot to raft and drains raft's Ready immediately. Raft has already switched to
// the snapshot's configuration, and the host must do so too before it applies any entry to the old one.
func (g *group) receive(c Chunk, a *incomingSnapshot) {
	s := raftSnapshot(a.meta)
	g.received = &Snapshot{Meta: a.meta, Data: a.data}
	g.input(raftpb.Message{
		Type: raftpb.MsgSnap, From: uint64(c.From), To: uint64(c.To), Term: c.Term, Snapshot: &s,
	})
	g.drainReady()
	g.received = nil
}

func (g *group) ackChunk(c Chunk, next int, done bool) {
	store, ok := g.storeOf(c.From)
	if !ok {
		return
	}
	e := g.h.out.to(store, heartbeatBytes)
	e.Acks = append(e.Acks, ChunkAck{
		Group: c.Group, From: g.self, To: c.From, Term: c.Term, Index: c.Meta.Index, Next: next, Done: done,
	})
}
