package client

import (
	"context"
	"errors"
	"slices"
)

// errTxFull ends a batch at a record whose handler failed only because the batch's transaction was full. The record is
// handled again in the next batch.
var errTxFull = errors.New("the transaction of the batch is full")

// handleRecord calls handle for one record of Group.Process, until it succeeds or fails through its own fault. held is
// done if the membership is lost, and first is set for the first record of a batch.
func (m *Member) handleRecord(held context.Context, rec GroupRecord, first bool, handle func(context.Context, GroupRecord) error) error {
	before := m.tx.mark()
	for pauses := 0; ; pauses++ {
		var err error
		if m.cfg.worker.hasTimeouts() || m.cfg.onFailure != nil {
			err = m.callIsolated(held, rec, handle)
		} else {
			err = usableError(handle(held, rec)) // saves a goroutine for each record; a panic ends the batch
		}
		if err == nil || held.Err() != nil || errors.Is(err, errWorkerStopped) {
			return err
		}
		if !first && m.tx.Err() != nil && errors.Is(err, m.tx.Err()) { // Tx.Get fails once the transaction is full
			return errTxFull
		}
		m.tx.rollBack(before)
		if !isWaitError(err) {
			if m.worker.log.recordFailed(rec.ID, err); m.cfg.onFailure != nil {
				return (*m.cfg.onFailure)(held, rec, err)
			}
			return err
		}
		if !m.worker.pause(held, err, pauses) {
			return errWorkerStopped
		}
	}
}

// callIsolated calls handle in such a way that the batch can continue without it. The handler works on its own Tx, which
// borrows the batch's buffer. If the handler may still be running, it keeps that buffer and the batch gets a copy of the
// earlier effects.
func (m *Member) callIsolated(held context.Context, rec GroupRecord, handle func(context.Context, GroupRecord) error) error {
	var earlier txBuffer
	if b := m.tx.buf; b != nil {
		earlier = txBuffer{txMark: b.txMark, payload: b.payload, topics: b.topics}
	}
	borrowed := &Tx{buf: m.tx.buf}
	rec.Tx = borrowed
	err := m.worker.call(held, func(ctx context.Context) error { return handle(ctx, rec) })
	if errors.Is(err, ErrHandlerTimeout) || errors.Is(err, errWorkerStopped) {
		m.tx.buf = &txBuffer{txMark: earlier.txMark, payload: slices.Clone(earlier.payload), topics: slices.Clone(earlier.topics)}
	} else {
		m.tx.buf = borrowed.buf
	}
	return err
}
