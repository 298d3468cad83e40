package kafka

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// defaultReplicas is the most replicas that a topic has with replicas=auto. A smaller replication factor gets them too:
// tools send 1 by default, and that must not weaken what an acknowledgement means.
const defaultReplicas = 3

// metadataTopic is the log of Kafka's controllers, which its tools treat specially.
const metadataTopic = "__cluster_metadata"

func createTopics(k *call, req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) error {
	if err := k.reserveResponse(len(req.Topics) * describedTopicBytes); err != nil {
		return err
	}
	for topic, err := range distinct(req.Topics, func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = topic.Topic
		var t api.TopicInfo
		if err = cmp.Or(err, resolveAssignment(topic, k.brokers().Nodes)); err == nil {
			t, err = createTopic(k, topic, req.ValidateOnly)
		}
		if out.ErrorCode, out.ErrorMessage = k.describeError(err); err == nil {
			out.TopicID, out.NumPartitions = t.ID, int32(t.Settings.Partitions)
			out.ReplicationFactor = int16(cmp.Or(int(t.Settings.Replicas), min(len(k.brokers().Nodes), defaultReplicas)))
			for _, c := range describeTopic(&t.Settings) {
				out.Configs = append(out.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: c.name, Value: &c.value, Source: int8(c.source)})
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	return nil
}

func createTopic(k *call, req *kmsg.CreateTopicsRequestTopic, validateOnly bool) (t api.TopicInfo, err error) {
	settings, err := creationSettings(k, req)
	if err != nil {
		return t, err
	}
	if validateOnly {
		return validateCreation(k, req.Topic, settings)
	}
	if t, err = k.session.Admin().CreateTopic(k.ctx, req.Topic, api.LogTopic, settings); err == nil {
		warnIfCompacted(k, &t)
	}
	return t, err
}

// creationSettings returns the settings of a new topic.
func creationSettings(k *call, req *kmsg.CreateTopicsRequestTopic) (map[string]string, error) {
	partitions, nodes := int(req.NumPartitions), len(k.brokers().Nodes)
	if partitions == -1 {
		partitions = cmp.Or(k.srv.cfg.AutoCreatePartitions, 1)
	}
	switch {
	case strings.Contains(req.Topic, "/"): // Quire's other rules for names are Kafka's
		return nil, newError(kerr.InvalidTopicException, "topic name %q must not contain a slash: use only a-z A-Z 0-9 . _ -", req.Topic)
	case stateTopics[req.Topic] != nil:
		return nil, stateTopics[req.Topic]
	case req.Topic == metadataTopic:
		return nil, newError(kerr.InvalidRequest, "Kafka reserves the topic name %s", metadataTopic)
	case partitions < 1 || partitions > api.MaxPartitions:
		return nil, newError(kerr.InvalidPartitions, "the number of partitions must be between 1 and %d, got %d", api.MaxPartitions, partitions)
	case req.ReplicationFactor == 0 || req.ReplicationFactor < -1 || req.ReplicationFactor > api.MaxReplicas:
		return nil, newError(kerr.InvalidReplicationFactor, "the replication factor must be between 1 and %d, got %d", api.MaxReplicas, req.ReplicationFactor)
	case int(req.ReplicationFactor) > max(nodes, defaultReplicas):
		return nil, newError(kerr.InvalidReplicationFactor, "the replication factor is %d, but only %d nodes are available", req.ReplicationFactor, nodes)
	}
	change := newTopicConfigs()
	for _, c := range req.Configs {
		if c.Value == nil {
			return nil, newError(kerr.InvalidConfig, "the value of %q must not be null", c.Name)
		}
		if err := change.set(c.Name, *c.Value); err != nil {
			return nil, err
		}
	}
	var replicas uint8
	if req.ReplicationFactor > defaultReplicas {
		replicas = uint8(req.ReplicationFactor)
	}
	settings, err := k.settingsOf(change, uint32(partitions), replicas)
	if err != nil {
		return nil, err
	}
	if settings["partitions"] = strconv.Itoa(partitions); replicas > 0 {
		settings["replicas"] = strconv.Itoa(int(replicas))
	}
	return settings, nil
}

// validateCreation returns the topic that the settings would create.
func validateCreation(k *call, name string, settings map[string]string) (t api.TopicInfo, err error) {
	if _, err := k.session.TopicName(name); err != nil {
		return t, err
	}
	if err := k.session.Authorize(api.MayManage, name); err != nil {
		return t, status.New(status.NotPermitted, "%s does not have permission to manage a topic with this name", k.session.Name())
	}
	if _, err := k.session.Lookup(k.ctx, api.MayManage, name); err == nil {
		return t, status.New(status.TopicExists, "topic %s already exists", name)
	}
	t.Settings, err = api.ParseSettings(settings)
	return t, err
}

func deleteTopics(k *call, req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) error {
	topics := req.Topics
	for _, name := range req.TopicNames {
		topics = append(topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for t, err := range distinct(topics, func(t *kmsg.DeleteTopicsRequestTopic) topicKey { return topicKey{orEmpty(t.Topic), t.TopicID} }) {
		out := kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		if name, ok := k.session.Kafka().TopicName(t.TopicID); t.Topic == nil && ok {
			out.Topic = &name
		}
		if err == nil && out.Topic == nil {
			err = kerr.UnknownTopicID
		} else if err == nil {
			err = deleteTopic(k, &out)
		}
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		resp.Topics = append(resp.Topics, out)
	}
	return nil
}

// deleteTopic deletes a topic only if Kafka clients can see it, and adds its ID to the response.
func deleteTopic(k *call, out *kmsg.DeleteTopicsResponseTopic) error {
	t, err := k.session.Kafka().Lookup(api.MayManage, *out.Topic)
	if err != nil {
		return err
	}
	out.TopicID = t.ID
	_, err = api.DeleteTopic.Do(k.ctx, k.session, &quirev1.DeleteTopicRequest{Name: *out.Topic})
	return err
}

func deleteRecords(k *call, req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) error {
	for _, t := range req.Topics {
		topic := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			start, err := k.session.Kafka().DeleteRecords(k.ctx, t.Topic, p.Partition, p.Offset)
			if err != nil {
				start = -1
			}
			topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: start, ErrorCode: k.errorCode(err)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return nil
}
