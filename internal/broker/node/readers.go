package node

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file contains the read and metadata methods that the servers and the group and queue coordinators use.

// QueueTopic returns the ID of a topic, with not_supported if some nodes are too old to read it as a queue.
func (b *Broker) QueueTopic(name string) (ident.TopicID, error) {
	t, err := b.Topics.Lookup(name)
	if err != nil {
		return ident.TopicID{}, err
	}
	if typ := t.Info().Type; typ.Compacts() && !b.Level().Has(feature.CompactedQueues) {
		return t.ID(), status.New(status.NotSupported, "topic %q is a %v topic, and queues on it need feature level %d: upgrade all nodes",
			name, typ, feature.CompactedQueues.Level())
	}
	return t.ID(), nil
}

// KeyedTopic reports whether a topic is read by key, and whether it is compacted.
func (b *Broker) KeyedTopic(name string) (keyed, compacted bool, err error) {
	t, err := b.Topics.Lookup(name)
	if err != nil {
		return false, false, err
	}
	return t.Info().ReadByKey(), t.Info().Type.Compacts(), nil
}

// Ranges returns the number of active ranges of a topic.
func (b *Broker) Ranges(topic string) (int, error) {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return 0, err
	}
	return len(t.ActiveRanges()), nil
}

// TopicID returns the ID of the named topic.
func (b *Broker) TopicID(name string) (ident.TopicID, error) {
	t, err := b.Topics.Lookup(name)
	if err != nil {
		return ident.TopicID{}, err
	}
	return t.ID(), nil
}

// Deletions returns the number of topic deletions in the local catalog.
func (b *Broker) Deletions() (n uint64) {
	b.control.View(func(s *catalog.Catalog) { n = s.Deletions() })
	return n
}

// Deleted reports whether the local catalog has a tombstone for the topic. It returns false for an unknown ID.
func (b *Broker) Deleted(id ident.TopicID) (gone bool) {
	b.control.View(func(s *catalog.Catalog) { _, gone = s.Deleted(id) })
	return gone
}

// RecordsAt rereads the records at the given locations, which this or another broker has read before. It calls
// f for each record that has not been trimmed. f must not retain v or its contents.
func (b *Broker) RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(i int, h *batch.Header, v *batch.View)) error {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return err
	}
	return t.Log().RecordsAt(ctx, places, f)
}

// Fetch reads records from a topic; see logreader.Log.Fetch. It can also fail with topic_not_found.
func (b *Broker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	t, err := b.Topics.Lookup(req.Topic)
	if err != nil {
		return logreader.Delivery{}, req.Start.RefineNotFound(b.Topics.Host(), err)
	}
	return t.Log().Fetch(ctx, req)
}

// Subscribe creates a subscription to a topic; see logreader.Log.Subscribe. It can also fail with topic_not_found.
func (b *Broker) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (*logreader.Subscription, error) {
	t, err := b.Topics.Lookup(req.Topic)
	if err != nil {
		return nil, req.Start.RefineNotFound(b.Topics.Host(), err)
	}
	return t.Log().Subscribe(ctx, req)
}

// Resolve returns the normalized cursor for a start position. It returns the same errors as Fetch.
func (b *Broker) Resolve(ctx context.Context, topic string, s logreader.Start) (cursors.Cursor, error) {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return cursors.Cursor{}, s.RefineNotFound(b.Topics.Host(), err)
	}
	return t.Log().Resolve(ctx, s)
}

// Normalize returns the canonical form of a cursor for the topic's current ranges.
func (b *Broker) Normalize(topic string, c cursors.Cursor) (cursors.Cursor, error) {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return c, err
	}
	return t.Log().Normalize(c)
}

// Lag returns the lag of a cursor, counting all records acknowledged before the call.
func (b *Broker) Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error) {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return logreader.Lag{}, err
	}
	return t.Log().Lag(ctx, c)
}

// Behind returns the topic's name and the number of unread records for each cursor.
func (b *Broker) Behind(ctx context.Context, topic ident.TopicID, readers []cursors.Cursor) (name string, records []uint64, err error) {
	var info *catalog.Topic
	b.control.View(func(s *catalog.Catalog) { info, _ = s.Topic(topic) })
	if info == nil {
		return "", nil, status.New(status.TopicNotFound, "the topic was deleted")
	}
	t, err := b.Topics.LookupName(info.Name)
	if err != nil {
		return "", nil, err
	}
	records, err = t.Log().LagRecords(ctx, readers)
	return info.Name.Short(), records, err
}

// maxList is the maximum number of topics in one listing.
const maxList = 1000

// ListTopics returns up to limit topics whose names sort after the given one, and reports whether there are
// more. A limit of 0 selects 1,000, which is also the maximum. Internal topics are included only if internal is
// set.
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

// ListTopicsOf is like ListTopics, but lists only those topics of a tenant that the given predicate accepts. An
// empty tenant selects all tenants.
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
