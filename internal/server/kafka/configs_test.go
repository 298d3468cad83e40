package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/status"
)

// alteration is a request whose operations have the forms NAME=VALUE, NAME+=ITEMS, NAME-=ITEMS, and NAME for a deletion.
func alteration(topic string, operations ...string) *kmsg.IncrementalAlterConfigsRequest {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, text := range operations {
		name, value, found := strings.Cut(text, "=")
		c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: strings.TrimRight(name, "+-"), Value: &value}
		switch {
		case !found:
			c.Op, c.Value = kmsg.IncrementalAlterConfigOpDelete, nil
		case strings.HasSuffix(name, "+"):
			c.Op = kmsg.IncrementalAlterConfigOpAppend
		case strings.HasSuffix(name, "-"):
			c.Op = kmsg.IncrementalAlterConfigOpSubtract
		}
		r.Configs = append(r.Configs, c)
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
}

func (c rawConn) alter(topic string, operations ...string) {
	c.t.Helper()
	resp := roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, alteration(topic, operations...))
	wantCode(c.t, fmt.Sprint(operations), resp.Resources[0].ErrorCode, nil)
}

func (c rawConn) setConfig(topic, name, value string) {
	c.t.Helper()
	c.alter(topic, name+"="+value)
}

func (c rawConn) replaceConfigs(topic, name, value string) {
	c.t.Helper()
	resp := roundTrip[*kmsg.AlterConfigsResponse](c, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}})
	wantCode(c.t, name, resp.Resources[0].ErrorCode, nil)
}

func (c rawConn) configs(kind kmsg.ConfigResourceType, name string) []kmsg.DescribeConfigsResponseResourceConfig {
	return roundTrip[*kmsg.DescribeConfigsResponse](c, &kmsg.DescribeConfigsRequest{
		Version: 4, IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
	}).Resources[0].Configs
}

// pairs returns a topic's configs as NAME=VALUE, and separately those that are not defaults.
func (c rawConn) pairs(topic string) (all, own []string) {
	for _, config := range c.configs(kmsg.ConfigResourceTypeTopic, topic) {
		if all = append(all, config.Name+"="+*config.Value); config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own = append(own, all[len(all)-1])
		}
	}
	return all, own
}

func (c rawConn) wantConfigs(topic string, want ...string) {
	c.t.Helper()
	got, _ := c.pairs(topic)
	for _, config := range want {
		if !slices.Contains(got, config) {
			c.t.Errorf("%s lacks %s: %q", topic, config, got)
		}
	}
}

func (c rawConn) wantOwnConfigs(topic string, want ...string) {
	c.t.Helper()
	if _, got := c.pairs(topic); !slices.Equal(got, want) {
		c.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

func (b *testBroker) setNatively(topic, name, value string) error {
	_, err := api.AlterTopic.Do(b.t.Context(), b.admin, &quirev1.AlterTopicRequest{Name: topic, Settings: &quirev1.TopicSettings{Values: map[string]string{name: value}}})
	return err
}

func (b *testBroker) wantRetention(topic string, age time.Duration, bytes uint64) {
	b.t.Helper()
	if info, err := b.admin.Kafka().Lookup(api.MayDescribe, topic); err != nil || info.Settings.RetentionAge != age || info.Settings.RetentionBytes != bytes {
		b.t.Errorf("%s has %+v (%v), want a retention of %v and %d bytes", topic, info.Settings, err, age, bytes)
	}
}

const keepAll = 36_500 * 24 * time.Hour

func TestDefaultConfigsCanBeSetAndDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		if n := len(c.create(creation("t", 2)).Configs); n != 36 {
			t.Errorf("the response has %d configs", n)
		}
		c.wantOwnConfigs("t")
		c.wantConfigs("t", "max.message.bytes=1048588", "segment.ms=604800000", "min.insync.replicas=1", "local.retention.ms=-2")
		defaults, _ := c.pairs("t")
		c.alter("t", defaults...)
		c.wantOwnConfigs("t", defaults...)
		wantCode(t, "creating", c.create(creation("other", 1, defaults...)).ErrorCode, nil)

		names := []string{"unknown.to.kafka"}
		for _, pair := range defaults {
			name, _, _ := strings.Cut(pair, "=")
			names = append(names, name)
		}
		c.alter("t", names...)
		c.wantOwnConfigs("t")
		b.wantRetention("t", 7*24*time.Hour, 0)
	})
}

func TestConfigsHaveTypesAndSynonyms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.create(creation("t", 1, "segment.bytes=1000"))
		var got []string
		for _, config := range slices.Concat(c.configs(kmsg.ConfigResourceTypeTopic, "t"), c.configs(kmsg.ConfigResourceTypeBroker, "1")) {
			line := fmt.Sprint(config.Name, " ", config.ConfigType)
			for _, s := range config.ConfigSynonyms {
				line += fmt.Sprintf(" %s=%s/%d", s.Name, *s.Value, s.Source)
			}
			got = append(got, line)
		}
		for _, want := range []string{
			"segment.bytes INT segment.bytes=1000/1 log.segment.bytes=1073741824/5", "retention.ms LONG", "cleanup.policy LIST log.cleanup.policy=delete/5",
			"message.max.bytes INT message.max.bytes=1048588/5", "log.message.timestamp.type STRING log.message.timestamp.type=CreateTime/5",
		} {
			if !slices.Contains(got, want) {
				t.Errorf("%q is missing from %q", want, got)
			}
		}
	})
}

func TestCompactedTopicRemembersRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		c.create(creation("t", 2, "cleanup.policy=compact", "retention.bytes=1000"))
		c.alter("t", "retention.ms=5000")
		c.wantOwnConfigs("t", "cleanup.policy=compact", "retention.bytes=1000", "retention.ms=5000")
		b.wantRetention("t", 0, 0)
		c.alter("t", "cleanup.policy+=delete,compact")
		c.wantOwnConfigs("t", "cleanup.policy=compact,delete", "retention.bytes=1000", "retention.ms=5000")
		b.wantRetention("t", 5*time.Second, 2000)
		c.alter("t", "cleanup.policy-=delete")
		b.wantRetention("t", 0, 0)
	})
}

func TestTopicThatKeepsEverythingGetsNoRetentionBySurprise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		b.partitioned("native", 1)
		c.replaceConfigs("native", "flush.ms", "1")
		c.replaceConfigs("native", "flush.messages", "1")
		c.wantOwnConfigs("native", "flush.messages=1", "retention.ms=-1")
		c.alter("native", "cleanup.policy=compact")
		c.alter("native", "cleanup.policy=delete")
		b.wantRetention("native", 0, 0)

		// This is how earlier releases stored a compacted topic.
		b.partitioned("old", 1)
		check(t, b.setNatively("old", "retention-age", "36500d"))
		c.replaceConfigs("old", "flush.ms", "1")
		c.replaceConfigs("old", "flush.ms", "2")
		c.wantOwnConfigs("old", "cleanup.policy=compact", "flush.ms=2", "retention.ms=-1")
		c.alter("old", "cleanup.policy=delete")
		b.wantRetention("old", 0, 0)
	})
}

func TestAlterConfigsResetsWhatItOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		c.create(creation("t", 1, "retention.ms=5000", "flush.ms=5", "max.message.bytes=100"))
		c.replaceConfigs("t", "segment.ms", "1")
		c.wantOwnConfigs("t", "segment.ms=1")
		b.wantRetention("t", 7*24*time.Hour, 0)
	})
}

func TestNativeSettingOverridesStoredConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		c.create(creation("t", 4, "cleanup.policy=compact", "retention.ms=5000", "segment.bytes=14", "max.message.bytes=100", "flush.ms=5"))
		for name, value := range map[string]string{"retention-age": "1h", "retention-bytes": "4001", "segment-bytes": "1MiB", "max-value-bytes": "2000"} {
			check(t, b.setNatively("t", name, value))
		}
		c.alter("t", "flush.ms=6")
		c.wantOwnConfigs("t", "cleanup.policy=compact,delete", "flush.ms=6", "max.message.bytes=2000", "retention.bytes=1000", "retention.ms=3600000", "segment.bytes=1048576")
		b.wantRetention("t", time.Hour, 4001)
		for _, invalid := range []string{"retension.ms=1", "flush.ms=soon", "preallocate=TRUE", "remote.storage.enable=true"} {
			if err := b.setNatively("t", "kafka-configs", invalid); status.CodeOf(err) != status.InvalidArgument {
				t.Errorf("%s: %v", invalid, err)
			}
		}
	})
}

func TestInvalidAlterationChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.create(creation("t", 1, "max.compaction.lag.ms=10"))
		null, twice := alteration("t", "flush.ms=1"), alteration("t", "flush.ms=1")
		null.Resources[0].Configs[0].Value, twice.Resources = nil, slices.Repeat(twice.Resources, 2)
		for _, validateOnly := range []bool{true, false} {
			for req, want := range map[*kmsg.IncrementalAlterConfigsRequest]error{
				null:  kerr.InvalidRequest,
				twice: kerr.InvalidRequest,

				alteration("t", "flush.ms=1", "flush.ms=2"):   kerr.InvalidRequest,
				alteration("t", "flush.ms=1", "segment.ms=0"): kerr.InvalidConfig,
				alteration("t", "flush.ms+=1"):                kerr.InvalidConfig,
				alteration("t", "unknown=1"):                  kerr.InvalidConfig,
				alteration("t", "min.compaction.lag.ms=11"):   kerr.InvalidConfig,
				alteration("t", "min.insync.replicas=3"):      kerr.InvalidConfig,
				alteration("t", "remote.storage.enable=true"): kerr.InvalidConfig,
				alteration("missing", "flush.ms=1"):           kerr.UnknownTopicOrPartition,

				alteration("t", "leader.replication.throttled.replicas="+strings.Repeat("0:1,", 2000)): kerr.InvalidConfig,
			} {
				req.ValidateOnly = validateOnly
				wantCode(t, fmt.Sprintf("%.40v", req.Resources), roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode, want)
			}
		}
		valid := alteration("t", "flush.ms=1")
		valid.ValidateOnly = true
		wantCode(t, "validating", roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, valid).Resources[0].ErrorCode, nil)
		c.wantOwnConfigs("t", "max.compaction.lag.ms=10")
	})
}

func TestConcurrentAlterationsAreAllStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.dial().create(creation("t", 1))
		configs := []string{"flush.messages=1", "flush.ms=2", "preallocate=true", "retention.ms=5000", "segment.jitter.ms=3"}
		var clients sync.WaitGroup
		for _, config := range configs {
			c := b.dial()
			clients.Go(func() { c.alter("t", config) })
		}
		clients.Wait()
		b.dial().wantOwnConfigs("t", configs...)
	})
}

func TestConfigsAreStoredOnlyAfterUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		backend := api.NodeBackend(b.node)
		backend.State = &levelBackend{backend.State, feature.Partitions.Level()}
		server, err := kafka.New(kafka.Config{Address: address, Service: api.New(api.Config{Backend: backend})})
		check(t, err)
		ln := b.network.Listen("other:9092")
		go func() { _ = server.Serve(ln) }()
		defer func() { check(t, server.Shutdown(context.Background())) }()
		nc, err := b.network.Dial(t.Context(), "tcp", "other:9092")
		check(t, err)
		defer nc.Close()

		before, after := rawConn{t, nc}, b.dial()
		before.create(creation("t", 1, "flush.ms=1", "retention.ms=5000"))
		before.wantOwnConfigs("t", "retention.ms=5000")
		before.alter("t", "max.message.bytes=2000", "cleanup.policy=compact")
		after.wantOwnConfigs("t", "cleanup.policy=compact", "max.message.bytes=2000", "retention.ms=-1")
		b.wantRetention("t", keepAll, 0)
		if info, err := b.admin.Kafka().Lookup(api.MayDescribe, "t"); err != nil || info.Settings.Needs() != feature.Partitions {
			t.Errorf("before the upgrade, the topic has %+v (%v)", info.Settings, err)
		}
		if after.alter("t", "flush.ms=1"); !hasPinned(t, b.node, feature.KafkaConfigs) {
			t.Error("older nodes could still join")
		}
	})
}
