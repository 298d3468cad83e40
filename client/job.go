package client

import (
	"context"
	"time"
)

// Ack acknowledges the job, so that it is never delivered again. See [Queue.Ack] for the errors. If [Job.Tx]
// has effects, Ack commits them too, like [Queue.Commit].
func (j Job) Ack(ctx context.Context) error {
	if j.queue == nil {
		return unclaimedJobError()
	}
	if !j.Tx.empty() {
		return j.queue.Commit(ctx, j.Tx, j.Receipt)
	}
	return j.queue.Ack(ctx, j.Receipt)
}

// Nack returns the job to the queue for redelivery after delay. If the job has no attempts left, it becomes a dead
// letter with the given reason, which may be empty. See [Queue.Nack].
func (j Job) Nack(ctx context.Context, reason string, delay time.Duration) error {
	if j.queue == nil {
		return unclaimedJobError()
	}
	return j.queue.NackWithReason(ctx, reason, delay, j.Receipt)
}

// Reject turns the job into a dead letter with the given reason, which may be empty. See [Queue.Reject].
func (j Job) Reject(ctx context.Context, reason string) error {
	if j.queue == nil {
		return unclaimedJobError()
	}
	return j.queue.RejectWithReason(ctx, reason, j.Receipt)
}

// Release returns the job to the queue without using an attempt. See [Queue.Release].
func (j Job) Release(ctx context.Context) error {
	if j.queue == nil {
		return unclaimedJobError()
	}
	return j.queue.Release(ctx, j.Receipt)
}

// Extend resets the job's lease to expire after the given duration. See [Queue.Extend].
func (j Job) Extend(ctx context.Context, lease time.Duration) error {
	if j.queue == nil {
		return unclaimedJobError()
	}
	return j.queue.Extend(ctx, lease, j.Receipt)
}

func unclaimedJobError() error {
	return invalid("job did not come from Queue.Claim or Queue.Process: pass its receipt to the methods of Queue instead")
}
