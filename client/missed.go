package client

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ClearMissed sets [QueueDescription.Missed] to zero, which ends the problem that [Queue.Why] and the alerts report. Call it
// once you have dealt with the loss. It removes no job, and does not create a missing queue.
func (q *Queue) ClearMissed(ctx context.Context) error {
	_, err := q.c.do(ctx, call{
		typ: wire.TypeAlterQueueRequest, req: &quirev1.AlterQueueRequest{Topic: q.topic, Queue: q.name, ClearMissed: true},
		want: wire.TypeAlterQueueResponse, resp: new(quirev1.AlterQueueResponse), retries: unlimitedRetries,
		needs: feature.ClearMissed, op: "clearing the missed records of queue " + q.name + " of " + q.topic,
	})
	return err
}
