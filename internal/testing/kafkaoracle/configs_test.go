//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// configValues has values that applications set. Kafka's defaults come from Kafka itself.
var configValues = []string{
	"cleanup.policy=compact", "cleanup.policy=compact,delete", "cleanup.policy=delete", "compression.type=producer",
	"delete.retention.ms=1000", "file.delete.delay.ms=1000", "flush.messages=1", "flush.ms=1000", "index.interval.bytes=8192",
	"max.compaction.lag.ms=86400000", "max.message.bytes=100000", "max.message.bytes=10485760", "min.cleanable.dirty.ratio=0.1",
	"min.compaction.lag.ms=60000", "min.insync.replicas=1", "min.insync.replicas=2", "preallocate=false",
	"retention.bytes=-1", "retention.bytes=1000001", "retention.ms=-1", "retention.ms=3600000", "retention.ms=9223372036854775807",
	"segment.bytes=52428800", "segment.index.bytes=1000000", "segment.jitter.ms=1000", "segment.ms=600000", "segment.ms=31536000000",
	"unclean.leader.election.enable=true",
}

// unusualConfigs are invalid, lie beyond the limits of Quire's settings, or ask for something that Quire may not do.
var unusualConfigs = []string{
	"no.such.config=1", "retention.ms=soon", "retention.ms=", "retention.ms=-2", "retention.ms= 5000", "retention.ms=0", "retention.ms=100",
	"retention.bytes=0", "retention.bytes=1.5", "segment.bytes=1", "segment.bytes=1000", "segment.bytes=4294967296", "segment.ms=0", "segment.ms=1",
	"max.message.bytes=-1", "max.message.bytes=0", "min.insync.replicas=0", "min.insync.replicas=two", "min.insync.replicas=5",
	"cleanup.policy=shred", "compression.type=brotli", "compression.type=gzip", "compression.type=uncompressed", "compression.gzip.level=10",
	"message.timestamp.type=LogAppendTime", "message.timestamp.type=Now", "message.timestamp.after.max.ms=1000",
	"min.cleanable.dirty.ratio=2", "preallocate=maybe", "preallocate=TRUE", "remote.storage.enable=true", "local.retention.ms=1000",
}

func playConfigs(r *run) {
	topic := r.createTopic(int32(r.between(1, 3))).topic
	r.describeConfigs(topic)
	defaults := r.kafkaDefaults(topic)
	r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpSet, defaults...)
	r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpDelete, defaults...)
	r.createWithConfigs(defaults...)
	for range 20 {
		configs := r.someConfigs()
		switch r.IntN(5) {
		case 0:
			r.createWithConfigs(configs...)
		case 1:
			r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpDelete, configs...)
		default:
			r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpSet, configs...)
		}
	}

	topic = r.createTopic(1).topic
	for _, config := range unusualConfigs {
		if r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpSet, config).diverged {
			topic = r.createTopic(1).topic
		} else {
			r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpDelete, config)
		}
	}
	r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpSet, "retention.ms=5000", "retention.ms=6000")
	r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpAppend, "retention.ms=5000")
	r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpAppend, "cleanup.policy=compact")
	r.alterConfigs(topic, kmsg.IncrementalAlterConfigOpSubtract, "cleanup.policy=delete")
	r.alterConfigs(r.prefix+"missing", kmsg.IncrementalAlterConfigOpSet, "retention.ms=5000")
	r.tryEffects()
	r.replaceConfigs(r.createTopic(1, "retention.ms=-1", "flush.ms=5").topic, "segment.bytes=2000000")
}

// tryEffects writes and reads under the configs that change what clients see. Quire must reject those that it does not follow.
func (r *run) tryEffects() {
	const hour = 3_600_000
	for _, config := range []string{
		"compression.type=gzip", "compression.type=uncompressed", "message.timestamp.after.max.ms=600000",
		"message.timestamp.before.max.ms=600000", "message.timestamp.difference.max.ms=600000", "cleanup.policy=compact",
	} {
		p := r.createTopic(1)
		if !r.alterConfigs(p.topic, kmsg.IncrementalAlterConfigOpSet, config).succeeded() {
			continue
		}
		same := true
		for _, m := range []message{{time: r.start}, {time: r.start + hour, key: []byte("k")}, {time: r.start - hour, key: []byte("k")}} {
			b := newBatch(zstdCodec, m)
			b.description += ", with " + config
			same = !r.produce(-1, write{p, b}).diverged && same
		}
		if same {
			r.readAll(p, "with "+config)
		}
	}
}

// someConfigs returns up to four values for different configs.
func (r *run) someConfigs() []string {
	byName := map[string]string{}
	for range r.between(1, 4) {
		config := pick(r, configValues...)
		name, _, _ := strings.Cut(config, "=")
		byName[name] = config
	}
	return slices.Sorted(maps.Values(byName))
}

func (r *run) kafkaDefaults(topic string) (configs []string) {
	r.prepare(r.kafka, func() {
		for _, c := range call[*kmsg.DescribeConfigsResponse](r.kafka, describeConfigsRequest(4, topic)).Resources[0].Configs {
			configs = append(configs, c.Name+"="+*c.Value)
		}
	})
	slices.Sort(configs)
	return configs
}

func describeConfigsRequest(version int16, topic string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{
		Version: version, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}},
	}
}

func (r *run) describeConfigs(topic string) {
	r.t.Helper()
	req := describeConfigsRequest(r.version(kmsg.DescribeConfigs, 1), topic) // in version 0, Kafka marks no config as a default
	req.IncludeSynonyms = r.oneIn(2)
	if r.oneIn(5) {
		req.Resources[0].ConfigNames = []string{"retention.ms", "min.insync.replicas", "no.such.config"}
	}
	r.request(fmt.Sprint(topic, req.Resources[0].ConfigNames), req)
}

func (r *run) createWithConfigs(configs ...string) {
	r.t.Helper()
	name := r.newTopicName()
	if r.create(fmt.Sprint(configs), false, newTopicRequest(name, int32(r.between(1, 3)), configs...)).succeeded() {
		r.describeConfigs(name)
	}
}

// alterConfigs applies one operation to each config, and compares the topic's configs afterwards.
func (r *run) alterConfigs(topic string, op kmsg.IncrementalAlterConfigOp, configs ...string) outcome {
	r.t.Helper()
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, c := range newTopicRequest(topic, 0, configs...).Configs {
		if op == kmsg.IncrementalAlterConfigOpDelete {
			c.Value = nil
		}
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Op: op, Value: c.Value})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{
		Version: r.version(kmsg.IncrementalAlterConfigs, 0), Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource},
		ValidateOnly: op == kmsg.IncrementalAlterConfigOpSet && len(configs) > 1 && r.oneIn(5),
	}
	result := r.request(fmt.Sprintf("%s, %v %v, validate only: %t", topic, op, configs, req.ValidateOnly), req)
	if result.succeeded() {
		r.settle(topic)
		r.describeConfigs(topic)
	}
	return result
}

// replaceConfigs uses the older request, which has no operations.
func (r *run) replaceConfigs(topic string, configs ...string) {
	r.t.Helper()
	resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, c := range newTopicRequest(topic, 0, configs...).Configs {
		resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: c.Name, Value: c.Value})
	}
	r.request(fmt.Sprint(topic, configs), &kmsg.AlterConfigsRequest{Version: r.version(kmsg.AlterConfigs, 0), Resources: []kmsg.AlterConfigsRequestResource{resource}})
	r.settle(topic)
	r.request(topic+" after AlterConfigs", describeConfigsRequest(r.newest(kmsg.DescribeConfigs), topic))
}
