package backup

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// cutAttempts limits how often a cut is taken again because the client has lost its broker between two pages.
const cutAttempts = 5

// Cut implements archive.Source.
func (r remote) Cut(ctx context.Context) (c *cut.Cut, err error) {
	for range cutAttempts {
		if c, err = readCut(ctx, r.Source); status.CodeOf(err) != status.ConditionFailed {
			break
		}
	}
	return c, err
}

func readCut(ctx context.Context, from Source) (*cut.Cut, error) {
	c := &cut.Cut{Ends: map[ident.SegmentID]ident.Offset{}}
	var topics []*catalog.Topic
	for previous := (*client.BackupCut)(nil); ; {
		page, err := from.BackupCut(ctx, previous)
		if err != nil {
			return nil, err
		}
		c.Final = page.Final
		if len(page.ID) == 0 {
			return nil, status.New(status.NotSupported, "the cluster has nodes of a release older than %s, which cannot take a consistent cut: "+
				"back it up with the `quire` command of that older release; this version restores such a backup", feature.Floor.Release())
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
