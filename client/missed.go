package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ClearMissed sets [QueueDescription.Missed] to zero, which ends the problem that [Queue.Why] and the alerts report. Call it
// once you have dealt with the loss. It removes no job, and does not create a missing queue.
func (q *Queue) ClearMissed(ctx context.Context) error {
	return q.c.request(ctx, &quirev1.AlterQueueRequest{Topic: q.topic, Queue: q.name, ClearMissed: true}, new(quirev1.AlterQueueResponse),
		"clearing the missed records of queue "+q.name+" of "+q.topic)
}
