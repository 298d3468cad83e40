package node

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/status"
)

// What coordinators of groups and queues need to know of a topic beside its records.

// QueueTopic is the identity of a topic that can be read as a queue.
func (b *Broker) QueueTopic(name string) (ident.TopicID, error) {
	t, err := b.Lookup(name)
	if err != nil {
		return ident.TopicID{}, err
	}
	if typ := t.Info().Type; typ != catalog.Log {
		return t.ID(), status.New(status.WrongTopicType, "topic %q is of type %v, and only logs are read as queues", name, typ)
	}
	return t.ID(), nil
}

// Ranges is how many ranges of a topic take records.
func (b *Broker) Ranges(topic string) (int, error) {
	t, err := b.Lookup(topic)
	if err != nil {
		return 0, err
	}
	return len(t.ActiveRanges()), nil
}

// TopicID is the identity of a topic.
func (b *Broker) TopicID(name string) (ident.TopicID, error) {
	t, err := b.Lookup(name)
	if err != nil {
		return ident.TopicID{}, err
	}
	return t.ID(), nil
}

// Deletions counts the topics that were deleted, as far as this broker has heard.
func (b *Broker) Deletions() (n uint64) {
	b.control.View(func(s *catalog.Catalog) { n = s.Deletions() })
	return n
}

// Deleted says of a topic that it was deleted. It is false of one that this broker does not know.
func (b *Broker) Deleted(id ident.TopicID) (gone bool) {
	b.control.View(func(s *catalog.Catalog) { _, gone = s.Deleted(id) })
	return gone
}

// RecordsAt reads records of a topic at their places, which were read before, maybe by another
// broker. It calls f for each that is there still: it may keep nothing of v.
func (b *Broker) RecordsAt(ctx context.Context, topic string, places []keytable.Place, f func(i int, h *batch.Header, v *batch.View)) error {
	t, err := b.Lookup(topic)
	if err != nil {
		return err
	}
	return t.Log().RecordsAt(ctx, places, f)
}

// Fetch reads a stretch of a topic, see stream.Log. It is topic_not_found if there is none.
func (b *Broker) Fetch(ctx context.Context, req stream.FetchRequest) (stream.Delivery, error) {
	t, err := b.Lookup(req.Topic)
	if err != nil {
		return stream.Delivery{}, req.Start.Outlives(b.Host(), err)
	}
	return t.Log().Fetch(ctx, req)
}

// Subscribe begins to push a topic, see stream.Log. It is topic_not_found if there is none.
func (b *Broker) Subscribe(ctx context.Context, req stream.SubscribeRequest) (*stream.Subscription, error) {
	t, err := b.Lookup(req.Topic)
	if err != nil {
		return nil, req.Start.Outlives(b.Host(), err)
	}
	return t.Log().Subscribe(ctx, req)
}

// Resolve is the cursor at which a reading begins, in normal form. The errors are those of Fetch.
func (b *Broker) Resolve(ctx context.Context, topic string, s stream.Start) (lineage.Cursor, error) {
	t, err := b.Lookup(topic)
	if err != nil {
		return lineage.Cursor{}, s.Outlives(b.Host(), err)
	}
	return t.Log().Resolve(ctx, s)
}

// Normalize is the cursor with which a reading goes on.
func (b *Broker) Normalize(topic string, c lineage.Cursor) (lineage.Cursor, error) {
	t, err := b.Lookup(topic)
	if err != nil {
		return c, err
	}
	return t.Log().Normalize(c)
}

// Lag says how far a reader with a cursor is behind all that was acknowledged before the call.
func (b *Broker) Lag(ctx context.Context, topic string, c lineage.Cursor) (stream.Lag, error) {
	t, err := b.Lookup(topic)
	if err != nil {
		return stream.Lag{}, err
	}
	return t.Log().Lag(ctx, c)
}

// Behind counts the records that lie before some readers of a topic, and says its name.
func (b *Broker) Behind(ctx context.Context, topic ident.TopicID, readers []lineage.Cursor) (name string, records []uint64, err error) {
	var info *catalog.Topic
	b.control.View(func(s *catalog.Catalog) { info, _ = s.Topic(topic) })
	if info == nil {
		return "", nil, status.New(status.TopicNotFound, "the topic was deleted")
	}
	t, err := b.LookupName(info.Name)
	if err != nil {
		return "", nil, err
	}
	records, err = t.Log().Behind(ctx, readers)
	return info.Name.Short(), records, err
}

// maxList is the most topics that one listing gives.
const maxList = 1000

// ListTopics lists topics whose names come after the given one, in order; at
// most limit of them (0: 1,000, which is the most). It says whether there are
// more. Internal topics are listed only if asked for.
func (b *Broker) ListTopics(ctx context.Context, internal bool, after string, limit int) ([]topics.TopicInfo, bool, error) {
	var from catalog.Name
	if after != "" {
		var err error
		if from, err = catalog.ParseInternalName(after); err != nil {
			return nil, false, err
		}
	}
	return b.ListTopicsOf(ctx, "", from, limit, func(n catalog.Name) bool { return internal || !n.IsInternal() })
}

// ListTopicsOf is ListTopics for some of the topics of a tenant, or of all tenants if that is empty.
func (b *Broker) ListTopicsOf(ctx context.Context, tenant string, from catalog.Name, limit int, shown func(catalog.Name) bool) ([]topics.TopicInfo, bool, error) {
	if limit <= 0 || limit > maxList {
		limit = maxList
	}
	if from.Tenant < tenant {
		from = catalog.Name{Tenant: tenant}
	}
	if err := b.control.Complete(ctx); err != nil {
		return nil, false, err
	}
	var list []topics.TopicInfo
	more := false
	b.control.View(func(s *catalog.Catalog) {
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
