package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

func listOffsets(k *call, req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) error {
	type partition struct {
		topic string
		index int32
	}
	mentions := map[partition]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			mentions[partition{t.Topic, p.Partition}]++
		}
	}
	var queries []api.KafkaOffsetQuery
	var pending []*kmsg.ListOffsetsResponseTopicPartition
	for _, t := range req.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))}
		for i, p := range t.Partitions {
			out := &topic.Partitions[i]
			out.Default()
			out.Partition, out.Offset, out.Timestamp = p.Partition, -1, -1
			if out.ErrorCode = k.errorCode(checkOffsetQuery(req.Version, p.Timestamp, mentions[partition{t.Topic, p.Partition}])); out.ErrorCode == 0 {
				q := api.KafkaOffsetQuery{Topic: t.Topic, Partition: p.Partition, Time: p.Timestamp, CurrentEpoch: p.CurrentLeaderEpoch}
				q.Committed = req.IsolationLevel != readUncommitted
				queries, pending = append(queries, q), append(pending, out)
			}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	for i, res := range k.session.Kafka().ListOffsets(k.ctx, queries) {
		out := pending[i]
		out.Offset, out.Timestamp, out.LeaderEpoch, out.ErrorCode = res.Offset, res.Time, k.visibleEpoch(res.Epoch), k.errorCode(res.Err)
		if req.Version == 0 && res.Offset >= 0 {
			out.OldStyleOffsets = []int64{res.Offset}
		}
	}
	return nil
}

// checkOffsetQuery rejects what Kafka rejects: a partition that the request mentions more than once, and a special timestamp that
// its version does not have.
func checkOffsetQuery(version int16, timestamp int64, mentions int) error {
	const firstVersionWithHighestTime = 7
	lowest := int64(api.KafkaEarliest)
	if version >= firstVersionWithHighestTime {
		lowest = api.KafkaHighestTime
	}
	switch {
	case mentions > 1 && version > 0:
		return newError(kerr.InvalidRequest, "a request may ask for one offset of each partition, got %d", mentions)
	case timestamp < lowest:
		return newError(kerr.UnsupportedVersion, "the timestamp must be at least %d in version %d of ListOffsets, got %d", lowest, version, timestamp)
	}
	return nil
}
