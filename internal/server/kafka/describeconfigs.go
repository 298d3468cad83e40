package kafka

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
)

// describedTopicBytes is the memory for the configs of one topic in a response, with their synonyms.
const describedTopicBytes = 16 << 10

const (
	fromDefault = kmsg.ConfigSourceDefaultConfig
	fromBroker  = kmsg.ConfigSourceStaticBrokerConfig
	fromTopic   = kmsg.ConfigSourceDynamicTopicConfig
)

// config is an entry of a description.
type config struct {
	name, value string
	kind        kafkaconfig.Type
	source      kmsg.ConfigSource
}

func describeConfigs(k *call, req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) error {
	if err := k.reserveResponse(len(req.Resources) * describedTopicBytes); err != nil {
		return err
	}
	for _, r := range req.Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		configs, err := configsOfResource(k, r.ResourceType, r.ResourceName)
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		for _, c := range configs {
			if len(r.ConfigNames) > 0 && !slices.Contains(r.ConfigNames, c.name) {
				continue
			}
			entry := kmsg.DescribeConfigsResponseResourceConfig{
				Name: c.name, Value: new(c.value), Source: c.source, ConfigType: kmsg.ConfigType(c.kind),
				IsDefault: c.source == fromDefault, ReadOnly: r.ResourceType != kmsg.ConfigResourceTypeTopic,
			}
			if req.IncludeSynonyms {
				entry.ConfigSynonyms = synonymsOf(&entry)
			}
			out.Configs = append(out.Configs, entry)
		}
		resp.Resources = append(resp.Resources, out)
	}
	return nil
}

type synonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym

// synonymsOf lists where a config's value could come from, in the order of precedence.
func synonymsOf(c *kmsg.DescribeConfigsResponseResourceConfig) (list []synonym) {
	own := synonym{Name: c.Name, Value: c.Value, Source: c.Source}
	if c.ReadOnly { // a broker's config
		return []synonym{own}
	}
	if c.Source == fromTopic {
		list = append(list, own)
	}
	if known := kafkaconfig.Lookup(c.Name); known.Synonym != "" {
		list = append(list, synonym{Name: known.Synonym, Value: &known.Default, Source: fromDefault})
	}
	return list
}

func configsOfResource(k *call, kind kmsg.ConfigResourceType, name string) ([]config, error) {
	switch kind {
	case kmsg.ConfigResourceTypeBroker:
		return describeBroker(&k.srv.cfg, name)
	case kmsg.ConfigResourceTypeTopic:
		t, err := k.session.Kafka().Lookup(api.MayDescribe, name)
		if err != nil {
			return nil, err
		}
		return describeTopic(&t.Settings), nil
	}
	return nil, newError(kerr.InvalidRequest, "only topics and brokers have configs")
}

// describeTopic returns all configs of a partitioned topic.
func describeTopic(s *api.Settings) []config {
	t, list := configsOf(s), make([]config, len(kafkaconfig.Table))
	for i, c := range kafkaconfig.Table {
		list[i] = config{c.Name, t.own.Get(c.Name), c.Type, fromDefault}
		// A topic that still has Quire's default limit on values overrides nothing.
		nativeDefault := c.Name == kafkaconfig.MaxMessageBytes && s.MaxValueBytes == record.MaxValue
		if _, set := t.own[c.Name]; set && !nativeDefault {
			list[i].source = fromTopic
		}
	}
	return list
}

// describeBroker returns the defaults that tools look up before they create a topic, and the limits that they check. All nodes
// are taken to have this one's settings. An empty id stands for the whole cluster.
func describeBroker(cfg *Config, id string) ([]config, error) {
	if _, err := strconv.ParseInt(id, 10, 32); err != nil && id != "" {
		return nil, newError(kerr.InvalidRequest, "a broker's ID must be a number, got %q", id)
	}
	week := kafkaconfig.Lookup(kafkaconfig.RetentionMillis).Default
	list := []config{
		{"auto.create.topics.enable", strconv.FormatBool(cfg.AutoCreatePartitions > 0), kafkaconfig.Boolean, fromBroker},
		{"connections.max.idle.ms", strconv.FormatInt(idleTimeout.Milliseconds(), 10), kafkaconfig.Long, fromDefault},
		{"default.replication.factor", strconv.Itoa(defaultReplicas), kafkaconfig.Int, fromBroker},
		{"delete.topic.enable", "true", kafkaconfig.Boolean, fromBroker},
		{"log.retention.hours", "168", kafkaconfig.Int, fromDefault},
		{"log.retention.ms", week, kafkaconfig.Long, fromDefault},
		{"log.roll.hours", "168", kafkaconfig.Int, fromDefault},
		{"num.partitions", strconv.Itoa(cmp.Or(cfg.AutoCreatePartitions, 1)), kafkaconfig.Int, fromBroker},
		{"socket.request.max.bytes", strconv.Itoa(maxProduceFrameBytes), kafkaconfig.Int, fromDefault},
	}
	if id != "" {
		list = append(list, config{"broker.id", id, kafkaconfig.Int, fromBroker}, config{"node.id", id, kafkaconfig.Int, fromBroker})
	}
	for _, c := range kafkaconfig.Table {
		if c.Synonym != "" {
			list = append(list, config{c.Synonym, c.Default, c.Type, fromDefault})
		}
	}
	return list, nil
}
