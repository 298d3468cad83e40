package multiraft

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// proposal is a proposal in flight.
type proposal struct {
	token       Token
	index, term uint64
	bytes       int
}

// NotLeaderError is the cause of a rejection by a host that does not lead the group.
type NotLeaderError struct {
	Group GroupID
	// Leader is the current leader's store, or zero if it is unknown.
	Leader ident.StoreID
}

func (e *NotLeaderError) Error() string {
	if e.Leader.IsZero() {
		return fmt.Sprintf("group %s has no known leader", e.Group)
	}
	return fmt.Sprintf("group %s is led by store %s", e.Group, e.Leader)
}

func (g *group) notLeader() error {
	return status.New(status.Unavailable, "%w", &NotLeaderError{Group: g.id, Leader: g.leader()})
}

func invalid(id GroupID, format string, args ...any) error {
	return status.New(status.InvalidArgument, "group %s: %s", id, fmt.Sprintf(format, args...))
}

func (h *Host) leadingGroup(id GroupID) (*group, error) {
	g, err := h.find(id)
	if err == nil && !g.leading() {
		err = g.notLeader()
	}
	return g, err
}

// Propose proposes a copy of data as a command in the group's log. If it returns an error, the proposal had no
// effect. The error may wrap a *NotLeaderError, and has code status.Overloaded if a limit in Config is reached.
// Otherwise exactly one Outcome with the token follows. A token that is already in flight is not proposed
// again, and both calls share one Outcome.
func (h *Host) Propose(id GroupID, token Token, data []byte) error {
	g, err := h.leadingGroup(id)
	switch {
	case err != nil:
		return err
	case len(data) > h.cfg.MaxProposalBytes:
		return status.New(status.LimitReached, "group %s: proposal of %d bytes exceeds the limit of %d", id, len(data), h.cfg.MaxProposalBytes)
	case g.tokens[token]:
		return nil
	}
	return g.propose(token, raftpb.Entry{Type: raftpb.EntryNormal, Data: encodeEntry(token, data)})
}

func (g *group) propose(token Token, e raftpb.Entry) error {
	cfg := &g.h.cfg
	switch {
	case len(g.inflight) >= cfg.MaxInflight:
		return status.New(status.Overloaded, "group %s: reached the limit of %d proposals in flight", g.id, len(g.inflight))
	case g.inflightBytes+len(e.Data) > cfg.MaxInflightBytes && len(g.inflight) > 0:
		return status.New(status.Overloaded, "group %s: too many proposal bytes in flight: %d, limit is %d", g.id, g.inflightBytes, cfg.MaxInflightBytes)
	case g.log.bytes > cfg.MaxLogBytes:
		return status.New(status.Overloaded, "group %s: log of %d bytes exceeds the limit of %d and must be compacted", g.id, g.log.bytes, cfg.MaxLogBytes)
	}
	// Raft writes the term and index into this slice. It replaces a membership change that it cannot accept now
	// with an empty entry.
	es := []raftpb.Entry{e}
	err := g.rn.Step(raftpb.Message{Type: raftpb.MsgProp, From: uint64(g.self), Entries: es})
	g.observe()
	switch {
	case errors.Is(err, raft.ErrProposalDropped):
		return status.New(status.Unavailable, "group %s is transferring leadership", g.id)
	case err != nil:
		return status.New(status.Internal, "group %s: propose: %w", g.id, err)
	case es[0].Type != e.Type:
		return status.New(status.ConditionFailed, "group %s: another membership change is in progress", g.id)
	}
	g.inflight = append(g.inflight, proposal{token: token, index: es[0].Index, term: es[0].Term, bytes: len(e.Data)})
	g.inflightBytes += len(e.Data)
	g.tokens[token] = true
	return nil
}

// completeProposal reports a committed entry as Decided if this leader proposed it. Entries commit in order, so
// it can only match the oldest proposal in flight.
func (g *group) completeProposal(e raftpb.Entry) {
	if len(g.inflight) == 0 || g.inflight[0].index != e.Index {
		return
	}
	p := g.inflight[0]
	g.inflight = g.inflight[1:]
	g.inflightBytes -= p.bytes
	delete(g.tokens, p.token)
	if p.term != e.Term {
		panic("multiraft: two entries with the same index during one leadership term")
	}
	g.outcome(p, Decided, e.Index)
}

func (g *group) outcome(p proposal, r Result, index uint64) {
	g.h.next.Outcomes = append(g.h.next.Outcomes, Outcome{
		Group: g.id, Token: p.token, Result: r, Index: index, Leader: g.leader(),
	})
}
