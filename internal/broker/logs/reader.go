// Package logs reads topics by name. Each call looks the name up again and passes the request to the topic's logreader.Log,
// so a caller holds no reference to a topic that may be deleted or re-created.
package logs

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Config holds the dependencies of a Reader.
type Config struct {
	Control *controlplane.Control
	Topics  *topics.Manager
	Clock   *membership.Clock
}

// Reader reads the topics of a broker by name. It is safe for concurrent use.
type Reader struct{ cfg Config }

// New returns a Reader.
func New(cfg Config) *Reader { return &Reader{cfg} }

// RecordsAt rereads the records at the given locations, which this or another broker has read before. It calls
// f for each record that has not been trimmed. f must not retain v or its contents.
func (rd *Reader) RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(i int, h *batch.Header, v *batch.View)) error {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return err
	}
	return t.Log().Segments().RecordsAt(ctx, places, f)
}

// AppendTime returns the append time of a record without waiting long; see logreader.Segments.AppendTime.
func (rd *Reader) AppendTime(ctx context.Context, topic string, p keyindex.Place) (ident.Timestamp, error) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return 0, err
	}
	return t.Log().Segments().AppendTime(ctx, p)
}

// SourceOf returns the storage that holds a record; see logreader.Segments.SourceOf. It never blocks.
func (rd *Reader) SourceOf(topic string, p keyindex.Place) logreader.Source {
	t, err := rd.cfg.Topics.LookupKnown(topic)
	if err != nil {
		return logreader.Source{}
	}
	return t.Log().Segments().SourceOf(p)
}

// RecordByID calls f with the record that has the given ID; see logreader.Browser.Visit. It can also fail with
// topic_not_found.
func (rd *Reader) RecordByID(ctx context.Context, topic, id string, f func(*batch.Header, *batch.View)) error {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return err
	}
	return t.Log().Browser().Visit(ctx, id, func(_ keyindex.Place, h *batch.Header, v *batch.View) error {
		f(h, v)
		return nil
	})
}

// Fetch reads records from a topic; see logreader.Log.Fetch. It can also fail with topic_not_found.
func (rd *Reader) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	t, err := rd.cfg.Topics.Lookup(req.Topic)
	if err != nil {
		return logreader.Delivery{}, req.Start.RefineNotFound(rd.cfg.Topics.Host(), err)
	}
	return t.Log().Fetch(ctx, req)
}

// Subscribe creates a subscription to a topic; see logreader.Log.Subscribe. It can also fail with topic_not_found.
func (rd *Reader) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (*logreader.Subscription, error) {
	t, err := rd.cfg.Topics.Lookup(req.Topic)
	if err != nil {
		return nil, req.Start.RefineNotFound(rd.cfg.Topics.Host(), err)
	}
	return t.Log().Subscribe(ctx, req)
}

// Resolve returns the normalized cursor for a start position. It returns the same errors as Fetch.
func (rd *Reader) Resolve(ctx context.Context, topic string, s logreader.Start) (cursors.Cursor, error) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return cursors.Cursor{}, s.RefineNotFound(rd.cfg.Topics.Host(), err)
	}
	return t.Log().Resolve(ctx, s)
}

// Normalize returns the canonical form of a cursor for the topic's current ranges. It never blocks.
func (rd *Reader) Normalize(topic string, c cursors.Cursor) (cursors.Cursor, error) {
	t, err := rd.cfg.Topics.LookupKnown(topic)
	if err != nil {
		return c, err
	}
	return t.Log().Normalize(c)
}

// Lag returns the lag of a cursor, counting all records acknowledged before the call.
func (rd *Reader) Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return logreader.Lag{}, err
	}
	return t.Log().Lag(ctx, c)
}

// Behind returns the topic's name and the number of unread records for each cursor.
func (rd *Reader) Behind(ctx context.Context, topic ident.TopicID, readers []cursors.Cursor) (name string, records []uint64, err error) {
	var info *catalog.Topic
	rd.cfg.Control.View(func(s *catalog.Catalog) { info, _ = s.Topic(topic) })
	if info == nil {
		return "", nil, status.New(status.TopicNotFound, "the topic was deleted")
	}
	t, err := rd.cfg.Topics.LookupName(info.Name)
	if err != nil {
		return "", nil, err
	}
	records, err = t.Log().LagRecords(ctx, readers)
	return info.Name.Short(), records, err
}
