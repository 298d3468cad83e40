package logs

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// PartitionedName returns the name of a topic, and whether it exists and has partitions.
func (rd *Reader) PartitionedName(id ident.TopicID) (name catalog.Name, ok bool) {
	rd.cfg.Control.View(func(s *catalog.Catalog) {
		if info, _ := s.Topic(id); info != nil {
			name, ok = info.Name, info.Partitioned()
		}
	})
	return name, ok
}

// syncedPartitions returns a partitioned topic whose high watermarks include every append that was acknowledged before the call.
func (rd *Reader) syncedPartitions(ctx context.Context, id ident.TopicID) (*topics.Topic, error) {
	name, ok := rd.PartitionedName(id)
	if !ok {
		return nil, status.New(status.TopicNotFound, "the topic was deleted")
	}
	t, err := rd.cfg.Topics.LookupName(name)
	if err != nil {
		return nil, err
	}
	return t, t.Log().Sync(ctx)
}

// CursorAt is like logreader.Log.CursorAt, with bounds that the leaders have confirmed.
func (rd *Reader) CursorAt(ctx context.Context, id ident.TopicID, offsets map[int32]int64) (cursors.Cursor, error) {
	t, err := rd.syncedPartitions(ctx, id)
	if err != nil {
		return cursors.Cursor{}, err
	}
	return t.Log().CursorAt(offsets)
}

// PartitionBounds returns the first offset and the high watermark of each partition, as confirmed by its leader.
func (rd *Reader) PartitionBounds(ctx context.Context, id ident.TopicID) (starts, ends []int64, err error) {
	t, err := rd.syncedPartitions(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	for i := range int32(t.Info().Settings.Partitions) {
		p, err := t.Log().Partition(i)
		if err != nil {
			return nil, nil, err
		}
		start, end := p.Bounds()
		starts, ends = append(starts, start), append(ends, end)
	}
	return starts, ends, nil
}

// RestoredEnds returns the high watermark that each partition had when the cluster was restored.
func (rd *Reader) RestoredEnds(ctx context.Context, id ident.TopicID) (ends []int64, err error) {
	t, err := rd.syncedPartitions(ctx, id)
	if err != nil {
		return nil, err
	}
	info := t.Info()
	for _, r := range info.Partitions() {
		ends = append(ends, int64(info.RestoredEnd(r)))
	}
	return ends, nil
}

// PartitionedTopics returns the IDs of all topics that have partitions.
func (rd *Reader) PartitionedTopics() (ids []ident.TopicID) {
	rd.cfg.Control.View(func(s *catalog.Catalog) {
		for t := range s.After(catalog.Name{}) {
			if t.Partitioned() {
				ids = append(ids, t.ID)
			}
		}
	})
	return ids
}

// CountAppended counts the readable records of a topic in consecutive intervals of append time, the first of which begins at from.
func (rd *Reader) CountAppended(ctx context.Context, topic string, from, length ident.Timestamp, intervals int) ([]uint64, error) {
	t, err := rd.cfg.Topics.Lookup(topic)
	if err != nil {
		return nil, err
	}
	to := from + length*ident.Timestamp(intervals)
	h, err := t.Log().Browser().Histogram(ctx, logreader.HistogramRequest{
		From: logreader.Start{Kind: logreader.StartTime, Time: from}, To: logreader.Start{Kind: logreader.StartTime, Time: to}, Steps: intervals,
	}, to)
	return h.Counts, err
}
