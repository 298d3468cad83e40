package kafka_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
)

// creation is a request for a topic with configs of the form NAME=VALUE.
func creation(topic string, partitions int32, configs ...string) *kmsg.CreateTopicsRequest {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: 3}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{t}}
}

func (c rawConn) create(req *kmsg.CreateTopicsRequest) kmsg.CreateTopicsResponseTopic {
	return roundTrip[*kmsg.CreateTopicsResponse](c, req).Topics[0]
}

func (c rawConn) describe(topic string, mayCreate bool) kmsg.MetadataResponseTopic {
	return roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 11, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, AllowAutoTopicCreation: mayCreate}).Topics[0]
}

func TestConfigsBecomeSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		created := c.create(creation("t", 4, "retention.bytes=1000", "segment.bytes=14", "max.message.bytes=10485760", "min.insync.replicas=2"))
		wantCode(t, "create", created.ErrorCode, nil)
		info, err := b.admin.Lookup(t.Context(), api.MayDescribe, "t")
		if s := info.Settings; err != nil || s.Partitions != 4 || s.RetentionBytes != 4000 || s.RetentionAge != 7*24*time.Hour || s.SegmentBytes != 64<<10 {
			t.Errorf("got %+v, %v", s, err)
		}
		c.wantConfigs("t", "cleanup.policy=delete", "retention.bytes=1000", "retention.ms=604800000", "max.message.bytes=10485760", "segment.bytes=14")
		c.setConfig("t", "retention.ms", "9223372036854775807")
		c.wantConfigs("t", "retention.ms=9223372036854775807", "retention.bytes=1000")
		deleted := roundTrip[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: created.TopicID}}})
		wantCode(t, "delete", deleted.Topics[0].ErrorCode, nil)
		wantCode(t, "after the deletion", c.describe("t", true).ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func TestInvalidTopicIsNotCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("existing", 1)
		c := b.dial()
		fiveCopies := creation("t", 1)
		fiveCopies.Topics[0].ReplicationFactor = 5
		for _, validateOnly := range []bool{true, false} {
			for req, want := range map[*kmsg.CreateTopicsRequest]error{
				creation("existing", 1):               kerr.TopicAlreadyExists,
				fiveCopies:                            kerr.InvalidReplicationFactor,
				creation("a b", 1):                    kerr.InvalidTopicException,
				creation("a/b", 1):                    kerr.InvalidTopicException,
				creation("default/other/t", 1):        kerr.InvalidTopicException,
				creation("nobody/default/t", 1):       kerr.InvalidTopicException,
				creation("t", 0):                      kerr.InvalidPartitions,
				creation("t", 5000):                   kerr.InvalidPartitions,
				creation("t", 1, "retension.ms=1"):    kerr.InvalidConfig,
				creation("t", 1, "retention.ms=soon"): kerr.InvalidConfig,

				creation("t", 1, "remote.storage.enable=true"): kerr.InvalidConfig,
			} {
				req.ValidateOnly = validateOnly
				wantCode(t, fmt.Sprintf("%+v", req), c.create(req).ErrorCode, want)
			}
		}
		valid := creation("t", 1)
		valid.ValidateOnly = true
		wantCode(t, "validating", c.create(valid).ErrorCode, nil)
		wantCode(t, "afterwards", c.describe("t", false).ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func TestElasticTopicIsHiddenFromKafkaClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		_, err := b.admin.Admin().CreateTopic(t.Context(), "elastic", api.LogTopic, nil)
		check(t, err)
		c := b.dial()
		if all := roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 11}); len(all.Topics) > 0 {
			t.Errorf("listed %+v", all.Topics)
		}
		deleted := roundTrip[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{TopicNames: []string{"elastic"}})
		wantCode(t, "delete", deleted.Topics[0].ErrorCode, kerr.InvalidTopicException)
		if err := b.client().ProduceSync(t.Context(), &kgo.Record{Topic: "elastic"}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
			t.Errorf("produce: %v", err)
		}
	})
}

func TestTopicIsDescribedByItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 2)
		b.partitioned("other", 1)
		elastic, err := b.admin.Admin().CreateTopic(t.Context(), "elastic", api.LogTopic, nil)
		check(t, err)
		c := b.dial()
		id := c.describe("t", false).TopicID
		// Java sends an empty name with an ID.
		asked := []kmsg.MetadataRequestTopic{{TopicID: id}, {TopicID: id, Topic: new("")}, {TopicID: elastic.ID}}
		got := roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12, Topics: asked, IncludeTopicAuthorizedOperations: true}).Topics
		if len(got) != 2 || got[0].TopicID != elastic.ID || got[0].Topic != nil || *got[1].Topic != "t" || len(got[1].Partitions) != 2 {
			t.Fatalf("got %+v", got)
		}
		wantCode(t, "an elastic topic", got[0].ErrorCode, kerr.UnknownTopicID)
	})
}

func TestTopicIsCreatedAutomaticallyIfBothSidesAllow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t, func(_ *node.Config, cfg *kafka.Config) { cfg.AutoCreatePartitions = 3 }).dial()
		wantCode(t, "without the client's consent", c.describe("t", false).ErrorCode, kerr.UnknownTopicOrPartition)
		wantCode(t, "with slashes", c.describe("default/other/t", true).ErrorCode, kerr.InvalidTopicException)
		if got := c.describe("t", true); len(got.Partitions) != 3 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestDashboardsSeeClusterAndPartitionSizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 2)
		b.partitioned("other", 1)
		c := b.dial()
		cluster := roundTrip[*kmsg.DescribeClusterResponse](c, &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true})
		if len(cluster.Brokers) != 1 || cluster.Brokers[0].Host != "broker" || cluster.Brokers[0].NodeID != cluster.ControllerID || cluster.ClusterAuthorizedOperations <= 0 {
			t.Errorf("got %+v", cluster)
		}
		const size = 50_000
		c.produce(produceRequest("t", encodeBatch(-1, -1, string(make([]byte, size)))))
		if all := roundTrip[*kmsg.DescribeLogDirsResponse](c, &kmsg.DescribeLogDirsRequest{Version: 2}).Dirs[0].Topics; len(all) != 2 {
			t.Errorf("got %+v, want both topics", all)
		}
		named := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "t", Partitions: []int32{0, 1, 7}}, {Topic: "missing"}}}
		got := roundTrip[*kmsg.DescribeLogDirsResponse](c, named).Dirs[0].Topics
		if len(got) != 1 || len(got[0].Partitions) != 2 || got[0].Partitions[0].Size/1000 != size/1000 || got[0].Partitions[1].Size >= 1000 {
			t.Errorf("got %+v", got)
		}
	})
}
