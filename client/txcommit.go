package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// Commit acknowledges jobs and applies the effects of tx, all or nothing. The receipts must come from one call of
// [Queue.Claim]. When Commit returns nil, the effects are visible and the jobs are never delivered again. It does
// not change tx.
//
// These errors mean that nothing was committed:
//
//   - [status.StaleReceipt]: a lease had ended. The other jobs keep theirs.
//   - [status.ConditionFailed]: the queue ends the leases and delivers the jobs again.
//   - An error that names an effect, or a limit. The jobs keep their leases.
//
// Commit retries when a response is lost, and a retry gets the result of the first attempt. After [status.Unknown],
// [status.NoQuorum] or an error of ctx, the transaction may have committed. It is then safe to call Commit again or
// to do nothing: if it did not commit, the jobs are redelivered.
func (q *Queue) Commit(ctx context.Context, tx *Tx, receipts ...string) error {
	if len(receipts) == 0 {
		if tx.empty() {
			return nil
		}
		return invalid("Queue.Commit needs at least one receipt: use Client.Commit for a transaction without an input")
	}
	_, err := q.c.commit(ctx, tx, &quirev1.CommitRequest{Topic: q.topic, Queue: q.name, Receipts: receipts})
	return err
}

// Commit applies the effects of tx, all or nothing, as a transaction without an input. When it returns nil, the
// effects are visible. It does not change tx, and sends nothing if tx is empty.
//
// messageID, of 1 to 255 bytes, makes the transaction idempotent: if one with that ID has committed, Commit changes
// nothing and reports repeated, even if the effects differ. An ID belongs to the topic of the first effect, and is
// remembered for that topic's duplicate-window. A transaction whose condition failed does not use up its ID.
//
// After [status.Unknown], [status.NoQuorum] or an error of ctx, the transaction may have committed; call Commit again
// with the same ID. Every other error means that this call committed nothing.
func (c *Client) Commit(ctx context.Context, tx *Tx, messageID string) (repeated bool, err error) {
	if messageID == "" || len(messageID) > producers.MaxMessageIDBytes {
		return false, invalid("a message ID must have 1 to %d bytes, got %d", producers.MaxMessageIDBytes, len(messageID))
	}
	if tx.empty() {
		return false, nil
	}
	res, err := c.commit(ctx, tx, &quirev1.CommitRequest{MessageId: []byte(messageID)})
	return res.GetRepeated(), err
}

// commit sends the effects of tx with req, which identifies the input: job receipts, a group position or a message ID.
// It retries after lost responses and timeouts.
func (c *Client) commit(ctx context.Context, tx *Tx, req *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	if err := tx.Err(); err != nil {
		return nil, err
	}
	var res quirev1.CommitResponse
	call := newCall(req, &res, "committing a transaction; it may have been committed")
	if !tx.empty() {
		call.payload = tx.buf.payload
	}
	_, err := c.doWithRetries(ctx, &call)
	// The broker responds with a timeout if a target topic is slow. The transaction is still in progress, so retry to
	// get its result.
	for began := time.Now(); status.CodeOf(err) == status.Timeout && ctx.Err() == nil && time.Since(began) < retryTime; {
		_, err = c.doWithRetries(ctx, &call)
	}
	switch status.CodeOf(err) {
	case "":
		return &res, nil
	case status.ConditionFailed, status.StaleReceipt, status.MemberFenced:
		// ConditionFailed and StaleReceipt prove that no attempt committed. After MemberFenced, the member rejoins and
		// the group's cursor reflects the outcome.
		return nil, err
	}
	if call.ambiguous && ctx.Err() == nil {
		err = afterUnknown(err)
	}
	return nil, err
}

// canRetryCommit reports whether a commit may be retried after err. The coordinator deduplicates transactions, so a
// retry is safe until the coordinator reports that it no longer knows the outcome.
func (call *call) canRetryCommit(err error) bool {
	if isAmbiguous(err) || status.CodeOf(err) == status.Timeout {
		call.ambiguous = true
	}
	if broken, is := asBroken(err); is {
		if call.since.IsZero() {
			call.since = time.Now()
		}
		return !isPermanent(broken.cause) && time.Since(call.since) < retryTime
	}
	return !status.IsPermanent(err)
}

// isSetupError reports whether a transaction was rejected because a topic is missing or unsuitable, a permission is
// missing, or the broker is too old. The transactions of all other jobs would fail in the same way.
func isSetupError(err error) bool {
	switch status.CodeOf(err) {
	case status.NotSupported, status.NotPermitted, status.TopicNotFound, status.WrongTopicType, status.NoKeyIndex:
		return true
	}
	return false
}
