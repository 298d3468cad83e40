package kafka_test

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func wantCode(t *testing.T, what string, got int16, want error) {
	t.Helper()
	if err := kerr.ErrorForCode(got); err != want {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func TestNewerApiVersionsIsAnsweredInVersionZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.send(&kmsg.ApiVersionsRequest{Version: 99})
		var resp kmsg.ApiVersionsResponse
		c.receive(&resp)
		wantCode(t, "version 99", resp.ErrorCode, kerr.UnsupportedVersion)
		again := roundTrip[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{Version: 3})
		if again.ErrorCode != 0 || len(again.ApiKeys) == 0 || len(again.ApiKeys) != len(resp.ApiKeys) {
			t.Errorf("got %+v after %+v", again, resp)
		}
	})
}

func TestUnsupportedRequestGetsErrorAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		features := roundTrip[*kmsg.UpdateFeaturesResponse](c, &kmsg.UpdateFeaturesRequest{FeatureUpdates: make([]kmsg.UpdateFeaturesRequestFeatureUpdate, 2)})
		wantCode(t, "UpdateFeatures", features.Results[1].ErrorCode, kerr.UnsupportedVersion)
		wantCode(t, "EndTxn 5", roundTrip[*kmsg.EndTxnResponse](c, &kmsg.EndTxnRequest{Version: 5}).ErrorCode, kerr.UnsupportedVersion)
		fetched := roundTrip[*kmsg.FetchResponse](c, &kmsg.FetchRequest{Version: 2, Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{Partition: 5}}},
		}})
		if topic := fetched.Topics[0]; topic.Topic != "t" || topic.Partitions[0].Partition != 5 {
			t.Errorf("the response names another partition: %+v", topic)
		}
		wantCode(t, "Fetch 2", fetched.Topics[0].Partitions[0].ErrorCode, kerr.UnsupportedVersion)
		c.send(&kmsg.FetchRequest{Version: 2}) // its response has no place for an error
		if d := c.awaitClose(); d > time.Second {
			t.Errorf("closed after %s", d)
		}
	})
}

func TestSilentAndSlowConnectionsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		if d := b.dial().awaitClose(); d != 10*time.Minute {
			t.Errorf("an idle connection was closed after %s", d)
		}
		slow := b.dial()
		go func() {
			for _, next := range append(binary.BigEndian.AppendUint32(nil, 1000), make([]byte, 1000)...) {
				if _, err := slow.Write([]byte{next}); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		}()
		if d := slow.awaitClose(); d > 11*time.Second {
			t.Errorf("a client that sends a byte per second was closed after %s", d)
		}
		virtual.Sleep(2 * time.Second)
	})
}

func TestSlowClientLosesMemoryThatOthersNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t, func(_ *node.Config, cfg *kafka.Config) { cfg.MemoryBytes = 1 << 20 })
		b.partitioned("t", 1)
		req := produceRequest("t", encodeBatch(-1, -1, string(make([]byte, 500<<10))))
		slow := b.dial()
		_, err := slow.Write(frameOf(req)[:1000])
		check(t, err)
		synctest.Wait()
		start := time.Now()
		if res := b.dial().produce(req); res.BaseOffset != 0 || time.Since(start) > 5*time.Second {
			t.Errorf("after %s: %+v", time.Since(start), res)
		}
	})
}
