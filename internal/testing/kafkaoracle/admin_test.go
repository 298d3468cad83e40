//go:build oracle

package kafkaoracle

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// playAdmin creates, describes and deletes topics, and describes the cluster.
func playAdmin(r *run) {
	r.createInvalidTopics()
	names := []string{r.prefix + "a", r.prefix + "B.c", r.prefix + "d_e"}
	for range 40 {
		name := pick(r, names...)
		switch r.IntN(6) {
		case 0, 1:
			r.stopIfDiverged(r.create("", r.oneIn(4), newTopicRequest(name, pick[int32](r, -1, 1, 3))))
		case 2:
			r.deleteTopic(name)
		case 3, 4:
			r.describeTopics(name, pick(r, names...))
		case 5:
			r.describeLogDirs(name)
		}
	}
	r.describeTopics()

	p := r.createTopic(2)
	r.request("a topic twice", &kmsg.DeleteTopicsRequest{Version: 4, TimeoutMillis: requestTimeoutMillis, TopicNames: []string{p.topic, p.topic}})
	r.request("the cluster", &kmsg.DescribeClusterRequest{Version: r.version(kmsg.DescribeCluster, 0), EndpointType: 1})
	r.awaitCoordinator()
	r.request("a group", &kmsg.FindCoordinatorRequest{Version: r.version(kmsg.FindCoordinator, 0), CoordinatorKey: "g", CoordinatorKeys: []string{"g", "h"}})
	r.request("an empty transactional ID", &kmsg.InitProducerIDRequest{Version: 1, TransactionalID: new("")})
}

// create compares the creation of topics. It compares the configs in the response only if the request has any.
func (r *run) create(description string, validateOnly bool, topics ...kmsg.CreateTopicsRequestTopic) outcome {
	r.t.Helper()
	const firstVersionWithDefaults = 4
	req := &kmsg.CreateTopicsRequest{
		Version: r.version(kmsg.CreateTopics, firstVersionWithDefaults), TimeoutMillis: requestTimeoutMillis, Topics: topics, ValidateOnly: validateOnly,
	}
	description = fmt.Sprintf("CreateTopics v%d: %.30q, %d partitions, validate only: %t, %s", req.Version, topics[0].Topic, topics[0].NumPartitions, validateOnly, description)
	result := r.compare(description, func(s *side) facts {
		resp := call[*kmsg.CreateTopicsResponse](s, req)
		for i := range resp.Topics {
			t := &resp.Topics[i]
			if len(topics[0].Configs) == 0 {
				t.Configs = nil
			}
			if validateOnly {
				t.TopicID = [16]byte{} // Kafka returns one that it then discards
			} else if t.ErrorCode == 0 {
				s.topicIDs[t.Topic] = t.TopicID // settle adds the ID that older versions lack
			}
		}
		return s.factsOf(resp)
	})
	if result.succeeded() {
		r.settle(topics[0].Topic)
	}
	return result
}

func (r *run) createInvalidTopics() {
	const longest = 249
	for _, name := range []string{
		"", ".", "..", r.prefix + "a b", r.prefix + "a/b", r.prefix + "a/b/c", r.prefix + "ü", r.prefix + "a:b",
		"_" + r.prefix, "__" + r.prefix, "-" + r.prefix, "." + r.prefix + "dot", "_quire" + r.prefix,
		r.prefix + strings.Repeat("x", longest-len(r.prefix)), r.prefix + strings.Repeat("x", longest+1-len(r.prefix)),
	} {
		if !r.create("an unusual name", false, newTopicRequest(name, 1)).diverged {
			r.describeTopics(name)
		}
	}
	r.create("", false, newTopicRequest(r.prefix+"x.y", 1))
	r.create("a name that differs only in a dot", false, newTopicRequest(r.prefix+"x_y", 1))
	for _, partitions := range []int32{0, -2, 4096, 4097} {
		r.create("an unusual partition count", true, newTopicRequest(r.newTopicName(), partitions))
	}
	for _, factor := range []int16{0, -2, 1, 3, 4, 100} {
		t := newTopicRequest(r.newTopicName(), 1)
		t.ReplicationFactor = factor
		r.create(fmt.Sprint("replication factor ", factor), r.oneIn(2), t)
	}
	assigned := newTopicRequest(r.newTopicName(), -1)
	assigned.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Partition: 0, Replicas: []int32{1}}}
	r.create("assigned replicas", true, assigned)
	twice := newTopicRequest(r.newTopicName(), 1)
	r.create("twice in one request", false, twice, twice)
	null := newTopicRequest(r.newTopicName(), 1)
	null.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms"}}
	r.create("a config without a value", true, null)
}

func (r *run) deleteTopic(name string) {
	r.t.Helper()
	const firstVersionWithIDs = 6
	version := r.version(kmsg.DeleteTopics, 0)
	byID := version >= firstVersionWithIDs && r.oneIn(2)
	r.stopIfDiverged(r.requestEach(fmt.Sprintf("%s, by ID: %t", name, byID), func(s *side) kmsg.Request {
		t := kmsg.DeleteTopicsRequestTopic{Topic: &name}
		if byID {
			t = kmsg.DeleteTopicsRequestTopic{TopicID: s.topicID(name)}
		}
		return &kmsg.DeleteTopicsRequest{Version: version, TimeoutMillis: requestTimeoutMillis, TopicNames: []string{name}, Topics: []kmsg.DeleteTopicsRequestTopic{t}}
	}))
	r.settle(name)
}

// describeTopics compares the metadata of some topics, or without any, of all topics of the run.
func (r *run) describeTopics(names ...string) {
	r.t.Helper()
	const firstVersionWithIDs = 12
	version, operations := r.version(kmsg.Metadata, 0), r.oneIn(2)
	byID := version >= firstVersionWithIDs && r.oneIn(2)
	r.compare(fmt.Sprintf("Metadata v%d: %.30q, by ID: %t", version, names, byID), func(s *side) facts {
		req := &kmsg.MetadataRequest{Version: version, IncludeTopicAuthorizedOperations: operations}
		for _, name := range names {
			t := kmsg.MetadataRequestTopic{Topic: &name}
			if byID {
				t = kmsg.MetadataRequestTopic{TopicID: s.topicID(name)}
			}
			req.Topics = append(req.Topics, t)
		}
		resp := call[*kmsg.MetadataResponse](s, req)
		if names == nil {
			resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
				_, inKafka := r.kafka.topicIDs[*t.Topic]
				_, inQuire := r.quire.topicIDs[*t.Topic]
				return !inKafka || !inQuire
			})
		}
		return s.factsOf(resp)
	})
}

// describeLogDirs compares which partitions a broker reports. Every node has a replica of each.
func (r *run) describeLogDirs(topic string) {
	r.t.Helper()
	req := &kmsg.DescribeLogDirsRequest{
		Version: r.version(kmsg.DescribeLogDirs, 0), Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0, 2}}},
	}
	r.compare(fmt.Sprintf("DescribeLogDirs v%d: %s", req.Version, topic), func(s *side) facts {
		resp := call[*kmsg.DescribeLogDirsResponse](s, req)
		for i := range resp.Dirs {
			dir := &resp.Dirs[i]
			dir.Dir = ""
			dir.Topics = slices.DeleteFunc(dir.Topics, func(t kmsg.DescribeLogDirsResponseDirTopic) bool { return len(t.Partitions) == 0 })
			for _, t := range dir.Topics {
				for j := range t.Partitions {
					t.Partitions[j].Size = 0
				}
			}
		}
		return s.factsOf(resp)
	})
}
