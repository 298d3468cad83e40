//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	requestTimeoutMillis = 60_000
	latest, earliest     = -1, -2
	highestTime          = -3
)

// partition names a partition.
type partition struct {
	topic string
	index int32
}

func (p partition) String() string { return fmt.Sprint(p.topic, "/", p.index) }

func (r *run) newTopicName() string {
	r.topics++
	return fmt.Sprint(r.prefix, "t", r.topics)
}

// newTopicRequest returns the request for a topic. Each config has the form name=value.
func newTopicRequest(name string, partitions int32, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return t
}

// createTopic creates a topic on both clusters, and returns its first partition.
func (r *run) createTopic(partitions int32, configs ...string) partition {
	r.t.Helper()
	name := r.newTopicName()
	req := &kmsg.CreateTopicsRequest{
		Version: 4, TimeoutMillis: requestTimeoutMillis, Topics: []kmsg.CreateTopicsRequestTopic{newTopicRequest(name, partitions, configs...)},
	}
	if !r.request(fmt.Sprint(name, configs), req).succeeded() {
		r.t.Fatalf("seed %d: cannot create a topic with %v", r.seed, configs)
	}
	r.settle(name)
	return partition{topic: name}
}

// settle waits until the last change of a topic has reached all brokers, and notes the topic's ID. Both systems respond to
// such a change before that.
func (r *run) settle(topic string) {
	r.t.Helper()
	r.prepare(r.kafka, r.awaitKafkaMetadata)
	for _, s := range r.sides() {
		r.prepare(s, func() {
			await(r.t, "the nodes of "+s.name+" to agree on "+topic, func() bool {
				want, agreed := s.topicState(topic), true
				s.onEachNode(func() { agreed = agreed && maps.Equal(want, s.topicState(topic)) })
				return agreed
			})
		})
	}
}

func (s *side) topicState(topic string) facts {
	meta := s.metadata(topic)
	if t := meta.Topics[0]; t.ErrorCode == 0 {
		s.topicIDs[topic] = t.TopicID
	}
	state := s.factsOf(meta)
	maps.Copy(state, s.factsOf(call[kmsg.Response](s, describeConfigsRequest(4, topic))))
	for _, p := range meta.Topics[0].Partitions {
		state[fmt.Sprint("start of ", p.Partition)] = fmt.Sprint(s.offset(partition{topic, p.Partition}, earliest))
	}
	return state
}

func (s *side) metadata(topic string) *kmsg.MetadataResponse {
	return call[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
}

// awaitKafkaMetadata waits until Kafka's broker has applied all changes of its controller. It applies them in order, so
// it is enough to make one more, to a client quota, and to wait for that. It publishes a change before it has acted on
// all that arrived with it, hence the second round.
func (r *run) awaitKafkaMetadata() {
	s, user := r.kafka, r.prefix+"barrier"
	for _, remove := range []bool{false, true} {
		call[kmsg.Response](s, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1, Remove: remove}},
		}}})
		await(r.t, "Kafka's metadata", func() bool {
			req := &kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", Match: &user}}}
			return len(call[*kmsg.DescribeClientQuotasResponse](s, req).Entries) == 0 == remove
		})
	}
}

// deleteTopics frees the disk space of the run's topics.
func (r *run) deleteTopics() {
	for _, s := range r.sides() {
		req := &kmsg.DeleteTopicsRequest{Version: 1, TopicNames: slices.Collect(maps.Keys(s.topicIDs)), TimeoutMillis: requestTimeoutMillis}
		r.prepare(s, func() { call[kmsg.Response](s, req) })
	}
}

func listOffsetsRequest(version int16, p partition, time int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: version, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic:      p.topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.index, Timestamp: time, CurrentLeaderEpoch: -1, MaxNumOffsets: 1}},
	}}}
}

// offset returns the offset for a time, or for latest or earliest.
func (s *side) offset(p partition, time int64) int64 {
	return call[*kmsg.ListOffsetsResponse](s, listOffsetsRequest(1, p, time)).Topics[0].Partitions[0].Offset
}

// bounds returns Kafka's first and next offset of a partition, from which the scenarios draw offsets.
func (r *run) bounds(p partition) (start, end int64) {
	r.prepare(r.kafka, func() { start, end = r.kafka.offset(p, earliest), r.kafka.offset(p, latest) })
	return start, end
}

// trim deletes the records before an offset.
func (r *run) trim(p partition, offset int64) {
	r.t.Helper()
	r.stopIfDiverged(r.request(fmt.Sprint(p, " before ", offset), &kmsg.DeleteRecordsRequest{
		Version: r.version(kmsg.DeleteRecords, 0), TimeoutMillis: requestTimeoutMillis,
		Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: p.topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p.index, Offset: offset}},
		}},
	}))
	r.settle(p.topic)
}
