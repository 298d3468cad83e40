package client

import (
	"context"
	"math/rand/v2"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Pause stops all deliveries of the queue, including redeliveries, until [Queue.Resume]. Claims return no jobs or keep
// waiting. Leases continue, and their records can still be acknowledged. Pause is idempotent.
func (q *Queue) Pause(ctx context.Context) error {
	return q.c.setPaused(ctx, &quirev1.PauseRequest{Topic: q.topic, Queue: q.name})
}

// Resume undoes [Queue.Pause]. Waiting claims continue at once.
func (q *Queue) Resume(ctx context.Context) error {
	return q.c.setPaused(ctx, &quirev1.PauseRequest{Topic: q.topic, Queue: q.name, Resume: true})
}

// Pause takes all keys away from the group's members until [Group.Resume]. It does not wait for the members: each
// finishes and commits the records that it has already received, and then stays in the group without reading.
func (g *Group) Pause(ctx context.Context) error {
	return g.c.setPaused(ctx, &quirev1.PauseRequest{Topic: g.topic, Group: g.name})
}

// Resume undoes [Group.Pause].
func (g *Group) Resume(ctx context.Context) error {
	return g.c.setPaused(ctx, &quirev1.PauseRequest{Topic: g.topic, Group: g.name, Resume: true})
}

func (c *Client) setPaused(ctx context.Context, m *quirev1.PauseRequest) error {
	verb := "pausing "
	if m.Resume {
		verb = "resuming "
	}
	return c.request(ctx, m, &quirev1.PauseResponse{}, verb+m.Group+m.Queue+" of "+m.Topic)
}

// ResetEffect describes what a reset or purge changes.
type ResetEffect struct {
	// Skipped is the number of outstanding records that will not be delivered. Repeated is the number of finished
	// records that are delivered again.
	Skipped, Repeated uint64
	// Leased is the number of a queue's leases that end.
	Leased uint64
	// Estimated indicates that Skipped and Repeated are not exact.
	Estimated bool
	// Created indicates that the reset creates the group or queue. Skipped then counts the records before its position.
	Created bool
}

func effectOf(m *quirev1.ResetEffect) ResetEffect {
	return ResetEffect{m.GetSkipped(), m.GetRepeated(), m.GetLeased(), m.GetEstimated(), m.GetCreated()}
}

// Purge removes all outstanding records from the queue: ready, leased, delayed and retrying ones. The receipts of
// leased records become stale. Dead letters, the queue's settings and the topic's records stay.
//
// Records appended after Purge returns are delivered. The retries within one call take effect only once. To find out
// what Purge would remove, call [Queue.PreviewPurge].
func (q *Queue) Purge(ctx context.Context) (ResetEffect, error) {
	return q.reset(ctx, &quirev1.ResetQueueRequest{Purge: true}, "purging")
}

// Reset is like [Queue.Purge], but the queue continues at the given position. It then delivers all records from there,
// even those that were acknowledged, and counts their attempts from 1. Reset creates a missing queue.
func (q *Queue) Reset(ctx context.Context, to From) (ResetEffect, error) {
	return q.reset(ctx, &quirev1.ResetQueueRequest{Start: startOf(to)}, "resetting")
}

func (q *Queue) reset(ctx context.Context, m *quirev1.ResetQueueRequest, doing string) (ResetEffect, error) {
	m.Topic, m.Queue, m.Id = q.topic, q.name, rand.Uint64()|1
	var res quirev1.ResetQueueResponse
	err := q.c.request(ctx, m, &res, doing+" queue "+q.name+" of "+q.topic)
	return effectOf(res.Effect), err
}

// PreviewPurge returns what [Queue.Purge] would change, and changes nothing.
func (q *Queue) PreviewPurge(ctx context.Context) (ResetEffect, error) {
	return q.c.previewReset(ctx, &quirev1.PreviewResetRequest{Topic: q.topic, Queue: q.name, Purge: true})
}

// PreviewReset returns what [Queue.Reset] would change, and changes nothing.
func (q *Queue) PreviewReset(ctx context.Context, to From) (ResetEffect, error) {
	return q.c.previewReset(ctx, &quirev1.PreviewResetRequest{Topic: q.topic, Queue: q.name, Start: startOf(to)})
}

// PreviewReset returns what [Group.Reset] would change, and changes nothing.
func (g *Group) PreviewReset(ctx context.Context, to From) (ResetEffect, error) {
	return g.c.previewReset(ctx, &quirev1.PreviewResetRequest{Topic: g.topic, Group: g.name, Start: startOf(to)})
}

func (c *Client) previewReset(ctx context.Context, m *quirev1.PreviewResetRequest) (ResetEffect, error) {
	var res quirev1.PreviewResetResponse
	err := c.request(ctx, m, &res, "previewing a reset of "+m.Group+m.Queue+" of "+m.Topic)
	return effectOf(res.Effect), err
}
