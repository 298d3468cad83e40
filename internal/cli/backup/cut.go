package backup

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// cutSource is a Source that can take cuts.
type cutSource interface {
	BackupCut(ctx context.Context, previous *client.BackupCut) (client.BackupCut, error)
}

// cutAttempts limits how often a cut is taken again because the client has lost its broker between two pages.
const cutAttempts = 5

// Cut implements archive.Source.
func (r remote) Cut(ctx context.Context) (c *cut.Cut, err error) {
	from, ok := r.Source.(cutSource)
	if !ok {
		return nil, nil
	}
	for range cutAttempts {
		if c, err = readCut(ctx, from); status.CodeOf(err) != status.ConditionFailed {
			break
		}
	}
	return c, err
}

func readCut(ctx context.Context, from cutSource) (*cut.Cut, error) {
	c := &cut.Cut{Ends: map[ident.SegmentID]ident.Offset{}}
	var topics []*catalog.Topic
	for previous := (*client.BackupCut)(nil); ; {
		page, err := from.BackupCut(ctx, previous)
		if err != nil || len(page.ID) == 0 {
			return nil, err
		}
		state, err := archive.LoadState(page.Chunks)
		if err != nil {
			return nil, err
		}
		topics = slices.AppendSeq(topics, state.After(catalog.Name{}))
		for file, end := range page.Ends {
			c.Ends[ident.SegmentID(file)] = ident.Offset(end)
		}
		for _, id := range page.Unavailable {
			var topic ident.TopicID
			copy(topic[:], id)
			c.Unavailable = append(c.Unavailable, topic)
		}
		if previous = &page; page.More == "" {
			c.State, c.Moment = state.Excerpt(topics), time.Now().Add(-page.Age)
			return c, nil
		}
	}
}
