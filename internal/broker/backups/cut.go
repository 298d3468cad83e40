package backups

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// backupCut returns the first page of a new cut, or the page of an earlier one that begins after the given name.
func (src *Source) backupCut(ctx context.Context, id []byte, after catalog.Name) (*quirev1.BackupCatalogResponse, error) {
	cuts := src.cfg.Topics.Cuts()
	var c *cut.Cut
	var err error
	if len(id) > 0 {
		c = cuts.Shelf.Get(membership.StoreOf(id))
	} else if c, err = cuts.Take(ctx); err != nil {
		return nil, err
	}
	if c == nil {
		return nil, status.New(status.ConditionFailed, "this broker does not have the backup's cut: take a new one")
	}
	res := &quirev1.BackupCatalogResponse{Store: src.cfg.Self[:], CutId: c.ID[:], Final: c.Final}
	var topics []*catalog.Topic
	if topics, res.More = catalogPage(c.State.After(after)); res.More != "" {
		cuts.Shelf.Put(c)
	}
	for _, t := range topics {
		for _, r := range t.Ranges {
			if r.Open == nil {
				continue
			}
			if end, ok := c.Ends[r.Open.ID]; ok {
				res.OpenFiles, res.OpenEnds = append(res.OpenFiles, uint64(r.Open.ID)), append(res.OpenEnds, uint64(end))
			}
		}
	}
	if len(id) == 0 {
		for i := range c.Unavailable {
			res.UnavailableTopics = append(res.UnavailableTopics, c.Unavailable[i][:])
		}
	}
	res.Chunks, err = packCatalog(c.State.Excerpt(topics))
	res.CutAgeUs = time.Since(c.Moment).Microseconds()
	return res, err
}
