package kafka_test

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// startCrowdedBroker starts a broker with memory for a few hundred producers, and the topics a and b.
func startCrowdedBroker(t *testing.T, log *bytes.Buffer) *testBroker {
	b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) {
		cfg.Memory.Deduplication, cfg.Log = 64<<10, slog.New(slog.NewTextHandler(log, nil))
	})
	b.partitioned("a", 1)
	b.partitioned("b", 1)
	return b
}

// admitted lets up to limit new producers write once, and returns how many could.
func (b *testBroker) admitted(topic string, firstID, limit int) int {
	c := b.dial()
	for n := range limit {
		if code := c.produce(produceRequest(topic, encodeBatch(int64(firstID+n), 0, "x"))).ErrorCode; code != 0 {
			wantCode(b.t, "a producer beyond the limit", code, kerr.NotLeaderForPartition)
			return n
		}
	}
	return limit
}

func (b *testBroker) reportsLimit() bool {
	s, err := b.admin.Admin().ClusterStatus(b.t.Context())
	check(b.t, err)
	return slices.ContainsFunc(s.Problems(), func(p *quirev1.Problem) bool {
		return p.Kind == "limit_reached" && strings.Contains(p.Summary, "producers")
	})
}

func TestIdleProducersMakeRoomInOtherPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		b := startCrowdedBroker(t, &log)
		inA := b.admitted("a", 0, 1000)
		if inB := b.admitted("b", 0, 1000); inA < 2*producers.MinProducers || inB != producers.MinProducers {
			t.Fatalf("the topics have admitted %d and %d producers", inA, inB)
		}
		if synctest.Wait(); !b.reportsLimit() || strings.Count(log.String(), "rejects new idempotent producers") != 1 {
			t.Errorf("the status or the log does not name the limit once:\n%s", &log)
		}
		virtual.Sleep(producers.CrowdedLifetime + time.Second)
		if b.reportsLimit() {
			t.Error("the status still reports the limit")
		}
		if n := b.admitted("b", 1000, 1); n != 1 {
			t.Fatal("the idle producers of its own partition keep a new one out")
		}
		if n := b.admitted("b", 2000, 1000); n < inA*9/10 {
			t.Errorf("beside the idle producers of another topic, %d were admitted, want about %d", n, inA)
		}
		// A producer that was dropped continues with its next sequence number.
		virtual.Sleep(producers.CrowdedLifetime + time.Second)
		wantCode(t, "a producer that returns", b.dial().produce(produceRequest("a", encodeBatch(0, 1, "x"))).ErrorCode, nil)
	})
}

func TestShortConnectionsLeaveRoomForIdempotentProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const connections = 400
		b := startCrowdedBroker(t, &bytes.Buffer{})
		for range connections {
			c := b.dial()
			wantCode(t, "a producer that is not idempotent", c.produce(produceRequest("a", encodeBatch(-1, -1, "x"))).ErrorCode, nil)
			check(t, c.Close())
		}
		if b.wantEnd("a", connections); b.reportsLimit() {
			t.Error("the status reports a limit, although no client was rejected")
		}
		if n := b.admitted("a", 0, producers.MinProducers); n != producers.MinProducers {
			t.Errorf("only %d idempotent producers were admitted", n)
		}
	})
}
