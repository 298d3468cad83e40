package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
)

// FailureKind is the way in which a [Failure] ends a lease.
type FailureKind int

const (
	// FailureNack uses an attempt, like [Queue.Nack].
	FailureNack FailureKind = iota
	// FailureReject makes a dead letter, like [Queue.Reject].
	FailureReject
	// FailureSnooze uses no attempt, like [Queue.Snooze].
	FailureSnooze
)

// Failure describes how [Queue.CommitFailure] ends the leases of its jobs.
type Failure struct {
	Kind FailureKind
	// Delay postpones the redelivery after a nack or snooze. A snooze requires it.
	Delay time.Duration
	// DefaultDelay is the delay of a nack if there is no Delay and the queue has no backoff.
	DefaultDelay time.Duration
	// Reason is stored with the jobs' errors after a nack or reject.
	Reason string
}

// CommitFailure is like [Queue.Commit], but nacks, rejects or snoozes the jobs instead of acknowledging them. Use it to record a
// failure exactly once, for example to set a status to "failed" when [Job.LastAttempt] is set. It needs feature level 10.
//
// The errors are those of Commit, with one difference: after [github.com/quirelog/quire/status.ConditionFailed], the jobs
// have been nacked, rejected or snoozed without the effects.
// A job thus runs out of attempts even if the condition never holds.
func (q *Queue) CommitFailure(ctx context.Context, tx *Tx, f Failure, receipts ...string) error {
	m := &quirev1.SettleRequest{DelayMs: millis(f.Delay), DefaultDelayMs: millis(f.DefaultDelay), Reason: queue.SanitizeReason(f.Reason)}
	switch f.Kind {
	case FailureNack:
		m.Verdict = quirev1.SettleRequest_VERDICT_NACK
	case FailureReject:
		m.Verdict = quirev1.SettleRequest_VERDICT_REJECT
	case FailureSnooze:
		m.Verdict = quirev1.SettleRequest_VERDICT_SNOOZE
	default:
		return invalid("failure kind must be FailureNack, FailureReject or FailureSnooze, got %d", f.Kind)
	}
	if f.Delay < 0 || f.DefaultDelay < 0 {
		return invalid("the delay of a failure must not be negative, got %v", min(f.Delay, f.DefaultDelay))
	}
	_, err := q.c.commit(ctx, tx, &quirev1.CommitRequest{Topic: q.topic, Queue: q.name, Receipts: receipts, Failure: m})
	return err
}
