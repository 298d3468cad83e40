package client

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// RestoredPartition describes where a partition of a restored topic begins.
type RestoredPartition struct {
	// FirstHash is the lowest key hash that native producers send to the partition.
	FirstHash uint64
	// Offset is the Kafka offset of its first record.
	Offset uint64
}

// CreateRestoredPartitions is like [Admin.CreateRestoredTopic] for a topic with the setting partitions. Like
// [Admin.RestoreBatch], it is intended for `quire backup`.
func (a *Admin) CreateRestoredPartitions(ctx context.Context, name string, cfg TopicConfig, partitions []RestoredPartition) (Topic, error) {
	req := &quirev1.CreateTopicRequest{Name: name, Type: cfg.Type, Settings: settings(cfg.Settings), Restored: true}
	for _, p := range partitions {
		req.PartitionHashes, req.PartitionOffsets = append(req.PartitionHashes, p.FirstHash), append(req.PartitionOffsets, p.Offset)
	}
	var resp quirev1.CreateTopicResponse
	err := a.c.request(ctx, req, &resp, "creating topic "+name)
	return topicOf(resp.Topic), err
}

// RestoreBatch appends an encoded batch to one partition of a topic. The batch must have the sequence number of an idempotent
// Kafka producer, because it is retried.
func (a *Admin) RestoreBatch(ctx context.Context, topic string, partition int, batch []byte) error {
	req := &quirev1.ProduceRequest{Topic: topic, ToPartition: true, Partition: uint32(partition)}
	call := newCall(req, &quirev1.ProduceResponse{}, "restoring records to "+topic)
	call.payload, call.idempotent, call.traits.Feature = batch, true, feature.Partitions
	_, err := a.c.do(ctx, call)
	return err
}
