package kafka_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestLogAppendTimeIsSameForProducerAndAllReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { checkLogAppendTime(t, startBroker(t)) })
}

func checkLogAppendTime(t *testing.T, nodes ...*testBroker) {
	b, c := nodes[0], nodes[0].dial()
	wantCode(t, "creation", c.create(creation("t", 1)).ErrorCode, nil)
	times := []int64{c.produce(produceRequest("t", seal(batchWithKey(nil, 5)))).LogAppendTime}
	c.alter("t", "message.timestamp.type=LogAppendTime", "message.timestamp.before.max.ms=1")
	for i, n := range nodes {
		virtual.Sleep(time.Second)
		req := produceRequest("t", encodeBatch(700, int32(i), "plain"))
		at := n.dial().produce(req).LogAppendTime
		if age := time.Since(time.UnixMilli(at)); age.Abs() > time.Second/2 {
			t.Fatalf("the append time is %s ago", age)
		}
		virtual.Sleep(time.Second)
		if again := n.dial().produce(req).LogAppendTime; again != at {
			t.Errorf("the retry has the time %d, want %d", again, at)
		}
		packed := n.dial().produce(produceRequest("t", seal(compressed(t, kafkarecords.Snappy, 2*i, 2*i+2)))).LogAppendTime
		if found := c.listOffsets(7, at+1)[0]; found.Offset != int64(len(times)+1) || found.Timestamp != packed {
			t.Errorf("the seek after offset %d found %+v", len(times), found)
		}
		times = append(times, at, packed, packed)
	}
	c.alter("t", "message.timestamp.type=CreateTime")
	delivery, err := b.admin.Log().Fetch(t.Context(), api.FetchRequest{Topic: "t"})
	check(t, err)
	defer delivery.Release()
	if len(delivery.Slices) == 0 || batch.HasBrokerTime(delivery.Slices[1].Batch) {
		t.Error("a released native client could not read the records")
	}
	native, err := b.nativeClient().Fetch(t.Context(), "t", client.FromStart())
	check(t, err)
	for i, r := range b.readTopic("t", len(times)) {
		want, kind := times[i], int8(min(i, 1))
		if want == -1 {
			want = 5
		}
		if r.Timestamp.UnixMilli() != want || r.Attrs.TimestampType() != kind || !native.Records[i].Time.Equal(r.Timestamp) {
			t.Errorf("record %d has %v of type %d, natively %v, want %d", i, r.Timestamp, r.Attrs.TimestampType(), native.Records[i].Time, want)
		}
	}
}

func TestNativeCompactPolicyNeedsItsSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("existing", 1)
		if err := b.setNatively("existing", "kafka-configs", "cleanup.policy=compact"); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("a change got %v", err)
		}
		admin, settings := b.admin.Admin(), map[string]string{"partitions": "1", "kafka-configs": "cleanup.policy=compact"}
		if _, err := admin.CreateTopic(t.Context(), "t", api.LogTopic, settings); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("got %v", err)
		}
		settings["compact"] = "true"
		_, err := admin.CreateTopic(t.Context(), "t", api.LogTopic, settings)
		check(t, err)
	})
}
