package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// SnoozeError is the result of a [Queue.Process] handler that wants its job again later. See [Snooze].
type SnoozeError struct {
	Delay time.Duration
}

func (e *SnoozeError) Error() string { return "snooze the job for " + e.Delay.String() }

// Snooze returns an error with which a [Queue.Process] handler returns its job to the queue for the given time, without
// using an attempt. The error may be wrapped. Unlike with [ErrRetryLater], the worker is free for other jobs meanwhile.
// A delay that is not positive counts as a millisecond. Before feature level 9, the job is nacked with the delay instead.
func Snooze(delay time.Duration) error { return &SnoozeError{Delay: delay} }

// Snooze returns records to the queue for redelivery after delay, with the same attempt number. The queue's backoff does
// not apply. In an ordered queue, each keeps blocking its key. It returns the same errors as [Queue.Release].
func (q *Queue) Snooze(ctx context.Context, delay time.Duration, receipts ...string) error {
	if delay <= 0 {
		return invalid("snooze delay must be positive, got %v", delay)
	}
	return q.settle(ctx, &quirev1.SettleRequest{Verdict: quirev1.SettleRequest_VERDICT_SNOOZE, DelayMs: millis(delay), Receipts: receipts})
}

// Snooze returns the job to the queue for the given time, without using an attempt. See [Queue.Snooze].
func (j Job) Snooze(ctx context.Context, delay time.Duration) error {
	if j.queue == nil {
		return unclaimedJobError()
	}
	return j.queue.Snooze(ctx, delay, j.Receipt)
}
