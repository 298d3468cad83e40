package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Trim describes the records that a trim removes.
type Trim struct {
	// Before is the cursor before which the records are removed.
	Before  string
	Records uint64
	// Bytes is the size of the segments that hold only removed records. Brokers delete them in the background.
	Bytes uint64
	// Unconfirmed names the nodes that did not confirm the trim, usually because they are down. Such a node may serve
	// the removed records until it has caught up with the cluster.
	Unconfirmed []string
}

// PreviewTrim returns what [Admin.TrimTopic] would remove, and changes nothing. To remove exactly those records, pass
// [FromCursor] with [Trim.Before] to TrimTopic.
func (a *Admin) PreviewTrim(ctx context.Context, topic string, before From) (Trim, error) {
	return a.trim(ctx, &quirev1.TrimTopicRequest{Topic: topic, Before: startOf(before), DryRun: true})
}

// TrimTopic permanently removes the records of a log topic that precede a position, even if groups or queues have not
// consumed them. Readers that were behind get a [Gap]. The position is resolved once, so the retries after a
// connection failure never remove newer records.
func (a *Admin) TrimTopic(ctx context.Context, topic string, before From) (Trim, error) {
	plan, err := a.PreviewTrim(ctx, topic, before)
	if err != nil {
		return Trim{}, err
	}
	done, err := a.trim(ctx, &quirev1.TrimTopicRequest{Topic: topic, Before: startOf(FromCursor(plan.Before))})
	if err != nil {
		return Trim{}, err
	}
	// Return the counts from the preview, because a retried trim would report zero removed records.
	plan.Unconfirmed = done.Unconfirmed
	return plan, nil
}

func (a *Admin) trim(ctx context.Context, req *quirev1.TrimTopicRequest) (Trim, error) {
	var resp quirev1.TrimTopicResponse
	if err := a.c.request(ctx, req, &resp, "trimming topic "+req.Topic); err != nil {
		return Trim{}, err
	}
	return Trim{Before: resp.Before, Records: resp.Records, Bytes: resp.Bytes, Unconfirmed: resp.UnconfirmedNodes}, nil
}
