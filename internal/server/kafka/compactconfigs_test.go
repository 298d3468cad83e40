package kafka_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func (b *testBroker) wantSettings(topic, pairs string) {
	b.t.Helper()
	info, err := b.admin.Kafka().Lookup(api.MayDescribe, topic)
	check(b.t, err)
	for pair := range strings.FieldsSeq(pairs) {
		if name, want, _ := strings.Cut(pair, "="); info.Settings.Values()[name] != want {
			b.t.Errorf("%s has %s=%s, want %s", topic, name, info.Settings.Values()[name], want)
		}
	}
}

func TestCompactionConfigsBecomeSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		configs := []string{"cleanup.policy=compact", "delete.retention.ms=0", "max.compaction.lag.ms=2000", "min.cleanable.dirty.ratio=0.001", "min.compaction.lag.ms=5"}
		const settings = "compact=true tombstone-age=1ms compact-within=2s compact-percent=1 compact-after=1s retention-age=0"
		c.create(creation("t", 1, configs...))
		c.wantOwnConfigs("t", configs...)
		b.wantSettings("t", settings)
		c.alter("t", "cleanup.policy")
		c.wantOwnConfigs("t", configs[1:]...)
		b.wantSettings("t", "compact=false retention-age=7d")
		c.alter("t", configs[0])
		b.wantSettings("t", settings)
		c.replaceConfigs("t", "cleanup.policy", "delete,compact")
		c.wantOwnConfigs("t", "cleanup.policy=delete,compact")
		b.wantSettings("t", "compact=true tombstone-age=1d compact-within=16h compact-percent=50 compact-after=0 retention-age=7d")
	})
}

func TestCompactionSettingsBecomeConfigs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		b.partitioned("t", 1)
		check(t, b.setNatively("t", "compact", "true"))
		for name, value := range map[string]string{"compact-after": "1m", "compact-within": "1s", "compact-percent": "7", "tombstone-age": "2s"} {
			check(t, b.setNatively("t", name, value))
		}
		c.replaceConfigs("t", "flush.ms", "1")
		c.wantOwnConfigs("t", "cleanup.policy=compact", "delete.retention.ms=2000", "flush.ms=1", "max.compaction.lag.ms=1000",
			"min.cleanable.dirty.ratio=0.07", "min.compaction.lag.ms=60000", "retention.ms=-1")
		check(t, b.setNatively("t", "retention-age", "1h"))
		c.alter("t", "retention.ms=-1")
		c.wantConfigs("t", "cleanup.policy=compact,delete")
	})
}

func TestKafkaClientsNeverConvertEarlierCompactTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		for name, value := range map[string]string{"retention-age": "36500d", "kafka-configs": "cleanup.policy=compact,delete"} {
			_, err := b.admin.Admin().CreateTopic(t.Context(), name, api.LogTopic, map[string]string{"partitions": "1", "compact": "false", name: value})
			check(t, err)
			c.replaceConfigs(name, "cleanup.policy", "compact")
			for _, change := range []string{"min.compaction.lag.ms=60000", "cleanup.policy+=delete", "cleanup.policy=compact"} {
				c.alter(name, change)
				b.wantSettings(name, "compact=false")
			}
			c.wantConfigs(name, "cleanup.policy=compact", "min.compaction.lag.ms=60000")
			check(t, b.setNatively(name, "compact", "true"))
			b.wantSettings(name, "compact=true compact-after=1m")
			check(t, b.setNatively(name, "compact", "false"))
			c.wantConfigs(name, "cleanup.policy=delete", "retention.ms=-1")
		}
	})
}

func TestNativelyCompactedTopicTakesOnlyKeysAndTombstones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		b.partitioned("t", 1)
		check(t, b.setNatively("t", "compact", "true"))
		c.wantProduced("a null key", "t", batchWithKey(nil, 0), kerr.InvalidRecord)
		if _, err := b.admin.Log().Append(t.Context(), "t", &record.Record{}, api.WriteOptions{}); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("a native record without a key got %v", err)
		}
		native, tx, keyless := b.nativeClient(), new(client.Tx), batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()})
		tx.Append("t", record.Record{Key: []byte("k")})
		tx.Append("t", record.Record{})
		check(t, keyless.Add(&batch.Record{Sequence: 1}))
		_, committed := native.Commit(t.Context(), tx, "id")
		_, produced := native.Produce(t.Context(), "t", record.Record{Key: []byte("k")}, record.Record{})
		for i, err := range []error{committed, produced, native.Admin().RestoreBatch(t.Context(), "t", 0, keyless.Finish())} {
			if status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), "compacted") {
				t.Errorf("writer %d got %v", i, err)
			}
		}
		b.wantEnd("t", 0)
		_, err := b.admin.Log().Append(t.Context(), "t", &record.Record{Key: []byte("k"), Deleted: true}, api.WriteOptions{})
		check(t, err)
		var got kmsg.Record
		if check(t, got.ReadFrom(c.fetchBatches(fetchRequest("t", 0, 0))[0].Records)); string(got.Key) != "k" || got.Value != nil {
			t.Errorf("a native delete reads as %+v", got)
		}
	})
}

func TestDeleteRecordsNeedsDeletePolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.create(creation("t", 1))
		for policy, want := range map[string]error{"compact": kerr.PolicyViolation, "compact,delete": nil} {
			c.setConfig("t", "cleanup.policy", policy)
			resp := roundTrip[*kmsg.DeleteRecordsResponse](c, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
				{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}},
			}})
			wantCode(t, policy, resp.Topics[0].Partitions[0].ErrorCode, want)
		}
	})
}
