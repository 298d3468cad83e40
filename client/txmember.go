package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Tx returns the transaction of the records that were polled last. The next [Member.Poll] or [Member.Commit] commits
// its effects together with those records, all or nothing, and empties it. Close discards it.
//
// If that commit fails, the effects are discarded and the records are delivered again, unless the transaction did
// commit. Commit returns the error. Poll returns it too, except in three cases in which it just polls again: the
// member was fenced, the condition failed, or the transaction was too large and Poll can return fewer records.
func (m *Member) Tx() *Tx { return &m.tx }

// commitTx commits the position m.done with the effects of m.tx.
//
// The member must never commit that position without the effects, so a failure moves it back to its last committed
// position. That is safe even if the transaction did commit: the group counts each member's transactions, so the
// member's next commit then carries an outdated count and the group fences the member.
func (m *Member) commitTx(ctx context.Context) error {
	if m.uncommitted == 0 {
		m.tx.Reset()
		return invalid("the member's transaction has effects but no polled records, so they were discarded: " +
			"use Client.Commit for a transaction without an input")
	}
	m.done = m.at.Encode()
	if m.worker != nil {
		ctx = asSingleCall(ctx)
	}
	err := m.withFarewell(ctx, m.sendTx)
	for pauses := 0; m.worker != nil && isWaitError(err) && m.worker.pause(ctx, err, pauses); pauses++ {
		err = m.withFarewell(ctx, m.sendTx)
	}
	switch code := status.CodeOf(err); {
	case err == nil:
		return nil
	case code == status.MemberFenced:
		m.fence(err)
	case code == status.ConditionFailed:
		m.fence(status.New(status.MemberFenced, "the condition of the member's transaction failed: %w", err))
	case m.alive.Err() != nil:
		// Close sends the same transaction again.
	default:
		if code == status.BatchTooLarge && m.uncommitted > 1 {
			m.txRecords = m.uncommitted / 2
			err = &shrinkError{err}
		} else if m.worker != nil && ctx.Err() == nil && !isWaitError(err) {
			m.worker.log.transactionRejected(err)
		}
		m.rewind()
	}
	return err
}

// shrinkError is the error of a transaction that was too large, but may fit if the member polls fewer records.
type shrinkError struct{ error }

func (e *shrinkError) Unwrap() error { return e.error }

// sendTx sends the member's transaction. Sending it again after a failure is a retry of the same transaction.
func (m *Member) sendTx(ctx context.Context) error {
	res, err := m.c.commit(ctx, &m.tx, &quirev1.CommitRequest{Topic: m.topic, Member: &quirev1.SyncGroupRequest{
		Group: m.group, Member: m.id, Turn: m.generation, HeardTurn: m.generation, Cursor: m.done, Transactions: m.transactions + 1,
	}})
	if err != nil {
		return err
	}
	if m.txRecords > 0 {
		m.txRecords = min(m.txRecords+m.txRecords/8+1, maxPollSize)
	}
	m.tx.Reset()
	m.transactions++
	m.committed, m.uncommitted, m.polled.busy = m.done, 0, keyspaceBitmap{}
	if res.Member != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.noteAssignment(res.Member)
	}
	return nil
}

// rewind discards the member's transaction and returns to the last committed position, so that the uncommitted records
// are read again.
func (m *Member) rewind() {
	at, err := decodeCursor(m.committed)
	if err != nil {
		m.fence(status.New(status.MemberFenced, "the member has no committed position to return to: %w", err))
		return
	}
	m.tx.Reset()
	m.at, m.done, m.uncommitted, m.polled.busy = at, m.committed, 0, keyspaceBitmap{}
}

// admitRecord decides whether the effects that a Group.Process handler has just added for one record stay in the
// batch's transaction. before is the transaction's savepoint from before the handler ran, and first is set for the
// first record of the batch.
//
// If keep is false, the effects were rolled back and the record must be handled again in the next batch. That happens
// if the effects do not fit, or if one has a condition and the record is not the first. A condition is checked against
// the stored key, so it must not depend on uncommitted effects, and its failure must not abort the earlier records. If
// more is false, the batch ends here.
func (m *Member) admitRecord(before txMark, first bool) (keep, more bool, err error) {
	now := m.tx.mark()
	switch {
	case now.err == nil && now.conditions == 0:
		return true, true, nil
	case first && now.err == nil:
		return true, false, nil
	}
	m.tx.rollBack(before)
	if first {
		return false, false, now.err
	}
	return false, false, nil
}
