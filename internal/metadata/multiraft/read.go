package multiraft

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/quirelog/quire/status"
)

// read is a pending ReadIndex request. It waits first for its index, and then for the entries up to that index
// to be delivered.
type read struct {
	number uint64
	id     uint64
	sent   bool
	known  bool
	index  uint64
	age    int
}

// ReadIndex requests the index that the group's state machine must reach before it serves a linearizable read.
// The result arrives in Ready.Reads under id, which the driver chooses. Any member may call it. The host
// generates raft's request context, which is unique across stores and restarts (C5).
func (h *Host) ReadIndex(group GroupID, id uint64) error {
	g, err := h.find(group)
	switch {
	case err != nil:
		return err
	case g.seen.Lead == raft.None:
		return g.notLeader()
	case len(g.reads) >= h.cfg.MaxReads:
		return status.New(status.Overloaded, "group %s: reached the limit of %d pending reads", group, len(g.reads))
	}
	h.reads++
	g.reads = append(g.reads, read{number: h.reads, id: id})
	g.sendReads()
	return nil
}

// canServeReads reports whether this leader may answer ReadIndex requests. It works around two problems with
// raft's shortcut for a single voter. First, raft then skips its usual wait for a committed entry of the
// current term, so after a restart it could return a commit index below acknowledged writes. Second, a removed
// leader whose group has one voter left takes the shortcut too, although that voter may already be leading.
func (g *group) canServeReads() bool {
	m := g.membership()
	if len(m.State.Voters) != 1 || m.Joint() {
		return true
	}
	if !m.Voter(g.self) {
		return false
	}
	term, err := g.log.Term(g.seen.Commit)
	return err == nil && term == g.seen.Term
}

func (g *group) sendReads() {
	if g.leading() && !g.canServeReads() {
		return
	}
	for i := range g.reads {
		r := &g.reads[i]
		if r.sent {
			continue
		}
		r.sent = true
		context := binary.BigEndian.AppendUint64(slices.Clone(g.h.nonce[:]), r.number)
		g.rn.ReadIndex(context)
	}
	g.observe()
}

// readAt records the index that raft returned for a read.
func (g *group) readAt(s raft.ReadState) {
	n := len(g.h.nonce)
	if len(s.RequestCtx) != n+8 || !slices.Equal(s.RequestCtx[:n], g.h.nonce[:]) {
		return
	}
	number := binary.BigEndian.Uint64(s.RequestCtx[n:])
	for i := range g.reads {
		if r := &g.reads[i]; r.number == number && !r.known {
			r.known, r.index = true, s.Index
		}
	}
}

// answerReads completes the reads whose entries have been delivered.
func (g *group) answerReads() {
	g.reads = slices.DeleteFunc(g.reads, func(r read) bool {
		if !r.known || r.index > g.delivered {
			return false
		}
		g.h.next.Reads = append(g.h.next.Reads, Read{Group: g.id, ID: r.id, Index: r.index})
		return true
	})
}

// ageReads times out old reads, because raft drops requests silently, and sends any that were held back.
func (g *group) ageReads() {
	if len(g.reads) == 0 {
		return
	}
	for i := range g.reads {
		g.reads[i].age++
	}
	g.endReads(func(r read) bool { return r.age > 2*g.h.cfg.ElectionTicks })
	g.sendReads()
}

func (g *group) failReads() { g.endReads(func(read) bool { return true }) }

func (g *group) endReads(which func(read) bool) {
	g.reads = slices.DeleteFunc(g.reads, func(r read) bool {
		if !which(r) {
			return false
		}
		err := status.New(status.Unavailable, "group %s: no response to the read index request", g.id)
		g.h.next.Reads = append(g.h.next.Reads, Read{Group: g.id, ID: r.id, Err: err})
		return true
	})
}

// SyncCommit reports whether a restart would find a group's entries up to index committed. If not, it requests the write that
// achieves this, and the driver must call it again after Stored. The driver must have applied those entries.
func (h *Host) SyncCommit(group GroupID, index uint64) bool {
	g, err := h.find(group)
	// A fork that is not on disk has applied nothing yet, and a restart derives it from its parent again.
	return err != nil || g.unstored || g.syncCommit(index)
}
