package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
)

// deleteIncomplete deletes the topics that an earlier process left incomplete, and returns their names.
func deleteIncomplete(ctx context.Context, c *client.Client, pending *archive.PendingTopics) (deleted []string, err error) {
	ids, err := pending.IDs(ctx)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	for t, err := range c.Admin().Topics(ctx) {
		if err != nil {
			return deleted, err
		}
		if !slices.Contains(ids, t.ID) {
			continue
		}
		if err := c.Admin().DeleteTopic(ctx, t.Name); err != nil {
			return deleted, fmt.Errorf("topic %s is incomplete and has to be deleted: %w", t.Name, err)
		}
		deleted = append(deleted, t.Name)
		if err := pending.End(ctx, t.ID); err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}
