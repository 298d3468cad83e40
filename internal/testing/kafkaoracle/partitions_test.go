//go:build oracle

package kafkaoracle

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// playAddedPartitions grows a topic between the steps of the scenario "log". Producers continue, and retry batches from before.
func playAddedPartitions(r *run) {
	l := &logScenario{run: r, partitions: int32(r.between(1, 3)), codecs: codecs, producers: []*producer{r.newProducer(), r.newProducer()}}
	l.topic = r.createTopic(l.partitions, "retention.bytes=1000000001").topic
	l.playSteps(40)
	for range 3 {
		l.partitions += int32(r.between(1, 2))
		r.addPartitions(l.topic, l.partitions)
		r.describeTopics(l.topic)
		r.describeConfigs(l.topic)
		r.describeLogDirs(l.topic)
		for range l.partitions {
			l.retry()
		}
		l.playSteps(40)
	}
	r.addInvalidPartitions(l.topic, l.partitions)
	for i := range l.partitions {
		r.readAll(partition{l.topic, i}, "at the end")
	}
}

func (r *run) createPartitions(description string, validateOnly bool, topics ...kmsg.CreatePartitionsRequestTopic) outcome {
	r.t.Helper()
	return r.request(description, &kmsg.CreatePartitionsRequest{
		Version: r.version(kmsg.CreatePartitions, 0), TimeoutMillis: requestTimeoutMillis, ValidateOnly: validateOnly, Topics: topics,
	})
}

func (r *run) addPartitions(topic string, total int32) {
	r.t.Helper()
	r.stopIfDiverged(r.createPartitions(fmt.Sprint(topic, " to ", total), false, kmsg.CreatePartitionsRequestTopic{Topic: topic, Count: total}))
	r.settle(topic)
}

// addInvalidPartitions sends requests that must leave the topic as it is.
func (r *run) addInvalidPartitions(topic string, count int32) {
	type request = kmsg.CreatePartitionsRequestTopic
	for _, total := range []int32{-1, 0, count - 1, count} {
		r.createPartitions(fmt.Sprint("from ", count, " to ", total), r.oneIn(2), request{Topic: topic, Count: total}, request{Topic: r.prefix + "missing", Count: 2})
	}
	next := request{Topic: topic, Count: count + 1}
	r.createPartitions("validate only", true, next)
	r.createPartitions("a topic twice", false, next, next)
	r.createPartitions("4097 partitions", true, request{Topic: topic, Count: 4097})
	next.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1}}}
	r.createPartitions("assigned replicas", true, next)
	next.Count++
	r.createPartitions("too few assignments", false, next)
	r.settle(topic)
	r.describeTopics(topic)
}
