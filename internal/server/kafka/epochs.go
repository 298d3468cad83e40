package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

func offsetForLeaderEpoch(k *call, req *kmsg.OffsetForLeaderEpochRequest, resp *kmsg.OffsetForLeaderEpochResponse) error {
	var queries []api.KafkaEpochQuery
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			queries = append(queries, api.KafkaEpochQuery{Topic: t.Topic, Partition: p.Partition, CurrentEpoch: p.CurrentLeaderEpoch, Epoch: p.LeaderEpoch})
		}
	}
	results := k.session.Kafka().EpochEnds(k.ctx, queries)
	for _, t := range req.Topics {
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for i, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetForLeaderEpochResponseTopicPartition{
				Partition: p.Partition, ErrorCode: k.errorCode(results[i].Err), LeaderEpoch: results[i].Epoch, EndOffset: results[i].Offset,
			})
		}
		resp.Topics, results = append(resp.Topics, topic), results[len(t.Partitions):]
	}
	return nil
}
