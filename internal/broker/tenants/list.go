package tenants

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxList is the maximum number of topics in one listing.
const maxList = 1000

// ListTopics returns up to limit topics whose names sort after the given one, and reports whether there are
// more. A limit of 0 selects 1,000, which is also the maximum. Internal topics are included only if internal is
// set.
func (tn *Tenants) ListTopics(ctx context.Context, internal bool, after string, limit int) ([]topics.TopicInfo, bool, error) {
	var from catalog.Name
	if after != "" {
		var err error
		if from, err = catalog.ParseInternalName(after); err != nil {
			return nil, false, err
		}
	}
	return tn.ListTopicsOf(ctx, "", from, limit, func(n catalog.Name) bool { return internal || !n.IsInternal() })
}

// ListTopicsOf is like ListTopics, but lists only those topics of a tenant that the given predicate accepts. An
// empty tenant selects all tenants.
func (tn *Tenants) ListTopicsOf(ctx context.Context, tenant string, from catalog.Name, limit int, shown func(catalog.Name) bool) ([]topics.TopicInfo, bool, error) {
	if limit <= 0 || limit > maxList {
		limit = maxList
	}
	if from.Tenant < tenant {
		from = catalog.Name{Tenant: tenant}
	}
	if err := tn.cfg.Control.Complete(ctx); err != nil {
		return nil, false, err
	}
	var list []topics.TopicInfo
	more := false
	tn.cfg.Control.View(func(s *catalog.Catalog) {
		list = slices.Grow(list, min(limit, s.Len()))
		for t := range s.After(from) {
			if tenant != "" && t.Name.Tenant != tenant {
				return
			}
			if !shown(t.Name) {
				continue
			}
			if len(list) == limit {
				more = true
				return
			}
			list = append(list, topics.TopicInfo{
				Name: t.Name.Short(), ID: t.ID, Type: t.Type, Settings: t.Settings, Created: t.Created,
			})
		}
	})
	return list, more, nil
}

// TopicsOf returns a tenant's topics in name order, excluding internal ones.
func (tn *Tenants) TopicsOf(tenant string) (list []*catalog.Topic) {
	tn.cfg.Control.View(func(s *catalog.Catalog) {
		for t := range s.After(catalog.Name{Tenant: tenant}) {
			if t.Name.Tenant != tenant {
				return
			}
			if !t.Name.IsInternal() {
				list = append(list, t)
			}
		}
	})
	return list
}
