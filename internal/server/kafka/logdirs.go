package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

// logDir stands for the data directory, whose path clients have no need to know.
const logDir = "/quire"

// describeLogDirs reports the size of each partition that has a replica on this node. Dashboards ask all nodes, and add up
// the sizes. A partition's older segments may be on other nodes or in a bucket, and count as if they were here.
func describeLogDirs(k *call, req *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse) error {
	topics, err := k.session.Kafka().Topics(k.ctx)
	if err == nil {
		err = k.reserveResponse(countPartitions(topics) * partitionMetadataBytes)
	}
	if err != nil {
		return err
	}
	wanted := map[string][]int32{}
	for _, t := range req.Topics {
		wanted[t.Topic] = append(wanted[t.Topic], t.Partitions...)
	}
	if req.Topics != nil {
		topics = slices.DeleteFunc(topics, func(t api.KafkaTopic) bool { return wanted[t.Name] == nil })
	}
	k.session.Kafka().RefreshSizes(k.ctx, topics)
	dir, self := kmsg.NewDescribeLogDirsResponseDir(), k.brokers().Self
	dir.Dir = logDir
	for _, t := range topics {
		out := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Name}
		for i, p := range t.Partitions {
			if slices.Contains(p.Replicas, self) && (req.Topics == nil || slices.Contains(wanted[t.Name], int32(i))) {
				out.Partitions = append(out.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: int32(i), Size: t.Bytes(int32(i))})
			}
		}
		if len(out.Partitions) > 0 {
			dir.Topics = append(dir.Topics, out)
		}
	}
	resp.Dirs = append(resp.Dirs, dir)
	return nil
}

func countPartitions(topics []api.KafkaTopic) (n int) {
	for i := range topics {
		n += len(topics[i].Partitions)
	}
	return n
}
