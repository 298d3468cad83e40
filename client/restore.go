package client

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	batchformat "github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// RestoreLayout describes where the partitions of a restored topic begin. Each slice has one element for each partition.
type RestoreLayout struct {
	// Hashes holds the lowest key hashes that native producers send to the partitions.
	Hashes []uint64
	// Offsets holds the Kafka offsets of their first records.
	Offsets []uint64
}

// CreateRestoredTopicWithLayout is like [Admin.CreateRestoredTopic], but also sets the layout of a topic that has the setting
// partitions. Like [Admin.RestoreBatch], it is intended for `quire backup`.
func (a *Admin) CreateRestoredTopicWithLayout(ctx context.Context, name string, cfg TopicConfig, layout RestoreLayout) (Topic, error) {
	req := &quirev1.CreateTopicRequest{Name: name, Type: cfg.Type, Settings: settings(cfg.Settings), Restored: true}
	if len(layout.Hashes)+len(layout.Offsets) > 0 {
		req.Layout = &quirev1.RestoreLayout{Hashes: layout.Hashes, Offsets: layout.Offsets}
	}
	var resp quirev1.CreateTopicResponse
	err := a.c.request(ctx, req, &resp, "creating topic "+name)
	return topicOf(resp.Topic), err
}

// RestoreBatch appends an encoded batch to one partition of a topic. The batch must have the sequence number of an idempotent
// Kafka producer, or name its own offset, because it is retried. One that names or skips offsets needs feature level 10 and the
// permission manage.
func (a *Admin) RestoreBatch(ctx context.Context, topic string, partition int, batch []byte) error {
	if batchformat.SkipsOffsets(batch) {
		return a.restoreBatch(ctx, topic, partition, batch, feature.SkippedOffsets)
	}
	if !batchformat.InKafkaForm(batch) {
		return a.restoreBatch(ctx, topic, partition, batch, feature.Partitions)
	}
	err := a.restoreBatch(ctx, topic, partition, batch, feature.KafkaForm)
	if status.CodeOf(err) != status.NotSupported {
		return err
	}
	// The cluster has older nodes, which can still store the records.
	if batch, err = batchformat.ToNative(nil, batch, batchformat.S2); err != nil {
		return status.New(status.BatchCorrupt, "batch rejected: %w", err)
	}
	return a.restoreBatch(ctx, topic, partition, batch, feature.Partitions)
}

func (a *Admin) restoreBatch(ctx context.Context, topic string, partition int, batch []byte, needs feature.Feature) error {
	req := &quirev1.ProduceRequest{Topic: topic, Target: &quirev1.RestoreTarget{Partition: uint32(partition)}}
	call := newCall(req, &quirev1.ProduceResponse{}, "restoring records to "+topic)
	call.payload, call.idempotent, call.traits.Feature = batch, true, needs
	_, err := a.c.do(ctx, call)
	return err
}

// RestoreJobs adds jobs and dead letters to a paused queue, given an encoded quire.v1.RestoredJobs. It is intended for `quire backup`,
// and needs feature level 10 and the permissions to manage and to write the topic.
func (a *Admin) RestoreJobs(ctx context.Context, topic, queue string, jobs []byte) error {
	req := &quirev1.AlterQueueRequest{Topic: topic, Queue: queue, RestoredJobs: jobs}
	call := newCall(req, &quirev1.AlterQueueResponse{}, "restoring jobs to queue "+queue+" of "+topic)
	if req.SizeVT() > maxMessage {
		req.RestoredJobs, call.payload = nil, jobs
	}
	_, err := a.c.do(ctx, call)
	return err
}

// RestoreMark locates a record in the broker's own terms. It is intended for `quire backup`; applications use [Reader.Cursor].
type RestoreMark struct {
	// Cursor precedes the record, and Entry is the index of its entry that reads the record.
	Cursor string
	Entry  int
	// Hidden is the number of internal records before Offset, and HiddenAfter the number up to and including it.
	Epoch, Offset, Hidden, HiddenAfter uint64
}

// RestoreMark returns the position of the record most recently yielded. Call it inside the iteration loop.
func (r *Reader) RestoreMark() RestoreMark {
	if r.d == nil || !r.walker.begun {
		return RestoreMark{}
	}
	h, at := r.walker.reader.Header(), r.walker.reader.Record().Offset
	return RestoreMark{r.d.begin(), r.walker.slices[0].entry, uint64(h.Epoch), uint64(at), h.Hidden(at), h.Hidden(at + 1)}
}
