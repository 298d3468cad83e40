package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rg "github.com/quirelog/quire/internal/state/group"
	"github.com/quirelog/quire/status"
)

// encodeGroupInput encodes the input of a group's transaction for its outbox entry: the member's ID, the transaction's
// sequence number, and the cursor to commit. See internal/broker/coordinator/txn/FORMAT.md.
func encodeGroupInput(member, number uint64, cursor string) []byte {
	return append(binary.AppendUvarint(binary.AppendUvarint(nil, member), number), cursor...)
}

func decodeGroupInput(b []byte) (member, number uint64, cursor string) {
	in := varint.Scanner{Rest: b}
	member, number = in.Uvarint(), in.Uvarint()
	return member, number, string(in.Rest)
}

// commitMember runs a transaction that commits a member's cursor.
func (g *group) commitMember(ctx context.Context, req *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	m := req.Member
	if m.Cursor == "" || m.Join || m.WaitMs > 0 || m.Transactions == 0 {
		return nil, status.New(status.InvalidArgument,
			"a group member's transaction must have a cursor and a positive transaction count, and cannot join the group or wait")
	}
	share, err := g.b.Resolve(ctx, g.topic, logreader.Start{Kind: logreader.StartCursor, Cursor: m.Cursor})
	if err != nil {
		return nil, err
	}
	d, err := g.svc.relays.NewDraft(ctx, req, encodeGroupInput(m.Member, m.Transactions, m.Cursor))
	if err == nil {
		err = d.Seal(g.key, encodeGroupInput(m.Member, m.Transactions, share.Encode()))
	}
	if err != nil {
		return nil, err
	}
	tx := rg.Transaction{Number: m.Transactions, Digest: d.Digest}
	repeated, err := g.tx.Commit(ctx, d, func() (bool, error) {
		member := g.state.Find(m.Member)
		return member != nil && member.LastTransaction() == tx, nil
	}, func() error { return g.reserve(m.Member, tx, m.Turn, share) })
	if status.CodeOf(err) == status.ConditionFailed {
		// A failed condition removes the member, which must be durable before the response. Otherwise a client that has
		// lost count of its transactions could commit the same records at the next coordinator, without their effects.
		return nil, g.saveThenFail(ctx, err)
	}
	if err != nil {
		return nil, g.confirmFenced(ctx, err)
	}
	return &quirev1.CommitResponse{Member: g.syncAfterCommit(ctx, m, &share), Repeated: repeated}, nil
}

// reserve marks a member as having a transaction in progress. If the member turns out to be fenced, reserve removes it
// from the group and returns an error. The caller must hold g.mu.
func (g *group) reserve(id uint64, tx rg.Transaction, turn uint64, share cursors.Cursor) error {
	g.used = time.Now()
	if g.state.Expire(g.now()) {
		g.Notify()
		_ = g.own.Save()
	}
	member := g.state.Find(id)
	if member == nil {
		return memberError(rg.ErrFenced)
	}
	err := g.state.Reserve(member, tx, turn, share)
	if errors.Is(err, rg.ErrFenced) {
		g.state.Leave(id)
	}
	return memberError(err)
}

// syncAfterCommit handles the rest of a member's request, such as its heartbeat, once its transaction has committed.
// Errors are left for the member's next request.
func (g *group) syncAfterCommit(ctx context.Context, m *quirev1.SyncGroupRequest, share *cursors.Cursor) *quirev1.SyncGroupResponse {
	if late := g.staleResponse(m, share); late != nil {
		return late
	}
	rest := &quirev1.SyncGroupRequest{Member: m.Member, Turn: m.Turn, HeardTurn: m.HeardTurn, Leave: m.Leave, Transactions: m.Transactions}
	if m.LetsGo {
		rest.Cursor, rest.LetsGo = m.Cursor, true
	}
	res, err := g.sync(ctx, rest)
	if err != nil {
		return &quirev1.SyncGroupResponse{Turn: m.HeardTurn}
	}
	return res
}

func (g *group) ReserveStored(digest uint64, input []byte, _ bool) bool {
	id, number, _ := decodeGroupInput(input)
	return g.state.ReserveStored(id, rg.Transaction{Number: number, Digest: digest})
}

func (g *group) Finish(digest uint64, input []byte, reserved, rejected bool) {
	id, number, cursor := decodeGroupInput(input)
	member := g.state.Find(id)
	if !reserved || member == nil {
		return
	}
	defer g.Notify()
	if rejected {
		g.state.RefuseReserved(member)
		return
	}
	share, err := cursors.Decode(cursor)
	if err == nil {
		err = g.state.CommitReserved(g.now(), member, rg.Transaction{Number: number, Digest: digest}, share)
	}
	if err != nil { // the state and the entry disagree, which only damage can cause
		g.env.Log.Error("failed to commit the cursor of a transaction", "topic", g.topic, "group", g.name, "err", err)
		g.state.RefuseReserved(member)
		return
	}
	_ = g.normalize() // fails only if the topic was deleted
}
