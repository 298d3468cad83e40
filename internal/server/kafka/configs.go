package kafka

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
)

// describedTopicBytes is the memory for the configs of one topic in a response.
const describedTopicBytes = 2 << 10

func describeConfigs(k *call, req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) error {
	if err := k.reserveResponse(len(req.Resources) * describedTopicBytes); err != nil {
		return err
	}
	for _, r := range req.Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		configs, err := configsOfResource(k, r.ResourceType, r.ResourceName)
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		for _, c := range configs {
			if len(r.ConfigNames) == 0 || slices.Contains(r.ConfigNames, c.name) {
				out.Configs = append(out.Configs, kmsg.DescribeConfigsResponseResourceConfig{
					Name: c.name, Value: &c.value, Source: c.source, ConfigType: c.kind,
					IsDefault: c.source == kmsg.ConfigSourceDefaultConfig, ReadOnly: r.ResourceType != kmsg.ConfigResourceTypeTopic,
				})
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
	return nil
}

func configsOfResource(k *call, kind kmsg.ConfigResourceType, name string) ([]config, error) {
	switch kind {
	case kmsg.ConfigResourceTypeBroker:
		return brokerConfigs(&k.srv.cfg), nil
	case kmsg.ConfigResourceTypeTopic:
		t, err := k.session.Kafka().Lookup(api.MayDescribe, name)
		if err != nil {
			return nil, err
		}
		return configsOf(&t), nil
	}
	return nil, newError(kerr.InvalidRequest, "only topics and brokers have configs")
}

// brokerConfigs returns the defaults that tools look up before they create a topic.
func brokerConfigs(cfg *Config) []config {
	const static = kmsg.ConfigSourceStaticBrokerConfig
	return []config{
		{"auto.create.topics.enable", strconv.FormatBool(cfg.AutoCreatePartitions > 0), kmsg.ConfigTypeBoolean, static},
		{"default.replication.factor", strconv.Itoa(defaultReplicas), kmsg.ConfigTypeInt, static},
		{"delete.topic.enable", "true", kmsg.ConfigTypeBoolean, static},
		{"log.cleanup.policy", "delete", kmsg.ConfigTypeList, static},
		{"message.max.bytes", strconv.Itoa(record.MaxValue), kmsg.ConfigTypeInt, static},
		{"num.partitions", strconv.Itoa(cmp.Or(cfg.AutoCreatePartitions, 1)), kmsg.ConfigTypeInt, static},
	}
}

// alterConfigs changes only the configs that the request names. Kafka resets the others, which would make a topic that
// keeps everything delete its records after seven days.
func alterConfigs(k *call, req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) error {
	for _, r := range req.Resources {
		configs := map[string]*string{}
		for _, c := range r.Configs {
			configs[c.Name] = c.Value
		}
		out := kmsg.AlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		out.ErrorCode, out.ErrorMessage = k.describeError(alterTopic(k, r.ResourceType, r.ResourceName, configs, req.ValidateOnly))
		resp.Resources = append(resp.Resources, out)
	}
	return nil
}

func incrementalAlterConfigs(k *call, req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse) error {
	for _, r := range req.Resources {
		var err error
		configs := map[string]*string{}
		for _, c := range r.Configs {
			switch c.Op {
			case kmsg.IncrementalAlterConfigOpSet:
				configs[c.Name] = c.Value
			case kmsg.IncrementalAlterConfigOpDelete:
				configs[c.Name] = nil
			default:
				err = newError(kerr.InvalidConfig, "cannot append to or subtract from %s: set its whole value", c.Name)
			}
		}
		if err == nil {
			err = alterTopic(k, r.ResourceType, r.ResourceName, configs, req.ValidateOnly)
		}
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		resp.Resources = append(resp.Resources, out)
	}
	return nil
}

func alterTopic(k *call, kind kmsg.ConfigResourceType, name string, configs map[string]*string, validateOnly bool) error {
	if kind != kmsg.ConfigResourceTypeTopic {
		return newError(kerr.InvalidRequest, "only the configs of topics can be changed: a broker's settings are those of quire serve")
	}
	t, err := k.session.Kafka().Lookup(api.MayManage, name)
	if err != nil {
		return err
	}
	settings, err := settingsFor(configs, int(t.Settings.Partitions), isCompacted(&t))
	if err != nil || validateOnly || len(settings) == 0 {
		return err
	}
	if _, err = api.AlterTopic.Do(k.ctx, k.session, &quirev1.AlterTopicRequest{Name: name, Settings: &quirev1.TopicSettings{Values: settings}}); err == nil {
		warnIfCompacted(k, name, settings)
	}
	return err
}
