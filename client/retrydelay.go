package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// nackByDefault is like [Queue.NackWithReason], but the delay applies only if the queue has no backoff. An older broker
// uses the longer of the two.
func (q *Queue) nackByDefault(ctx context.Context, reason string, delay time.Duration, receipts ...string) error {
	err := q.settle(ctx, &quirev1.SettleRequest{
		Verdict: quirev1.SettleRequest_VERDICT_NACK, DefaultDelayMs: millis(delay), Reason: queue.SanitizeReason(reason), Receipts: receipts,
	})
	if status.CodeOf(err) == status.NotSupported {
		return q.NackWithReason(ctx, reason, delay, receipts...)
	}
	return err
}
