//go:build ci

package coordinator_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func queueHistory() *quirev1.ReaderHistoryRequest {
	return &quirev1.ReaderHistoryRequest{Topic: "t", Queue: "q"}
}

// history returns the successive values of a history, as lag or lag/leased, and its gaps.
func (d *session) history(m *quirev1.ReaderHistoryRequest) (got []string) {
	d.t.Helper()
	res, err := d.Handle(d.t.Context(), wire.TypeReaderHistoryRequest, m)
	if err != nil {
		d.t.Fatal(err)
	}
	for _, p := range res.(*quirev1.ReaderHistoryResponse).Points {
		if p.AfterGap {
			got = append(got, "gap")
		}
		if got = append(got, fmt.Sprint(p.Lag)); p.Leased > 0 {
			got[len(got)-1] += fmt.Sprint("/", p.Leased)
		}
	}
	return slices.Compact(got)
}

func (d *session) wantHistory(m *quirev1.ReaderHistoryRequest, want ...string) {
	d.t.Helper()
	if got := d.history(m); !slices.Equal(got, want) {
		d.t.Errorf("the history is %q, want %q", got, want)
	}
}

func TestHistoryFollowsQueueWithAndWithoutWorkers(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.produce("t", "a", "b")
		leased := c.wantAll("a", "b")
		virtual.Sleep(2 * time.Minute)
		c.settle(ack, leased...)
		virtual.Sleep(7 * time.Minute) // the queue is unloaded
		c.produce("t", "c")
		virtual.Sleep(2 * time.Minute)
		c.produce("t", "d", "e")
		virtual.Sleep(2 * time.Minute)
		c.wantHistory(queueHistory(), "gap", "2/2", "0", "1", "3")

		c.resetQueue(1, true)
		virtual.Sleep(2 * time.Minute)
		c.wantHistory(queueHistory(), "gap", "2/2", "0", "1", "3", "0")

		c.deleteQueue()
		c.wantError(wire.TypeReaderHistoryRequest, queueHistory(), status.ReaderNotFound)
		c.wantAll("a", "b", "c", "d", "e")
		virtual.Sleep(2 * time.Minute)
		c.wantHistory(queueHistory(), "gap", "5/5")
	})
}

func TestHistoryAfterCrashBeginsAtLastChange(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.produce("t", "a")
		leased := c.wantAll("a")
		virtual.Sleep(2 * time.Minute)
		c.settle(ack, leased...)
		virtual.Sleep(2 * time.Minute)
		c.produce("t", "b")
		virtual.Sleep(2 * time.Minute)
		c.crash()
		c.wantHistory(queueHistory(), "gap", "0", "1")
	})
}

func TestHistoryNoticesChangeInAnyShard(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.busy.Store(true)
		eventually(t, "sharding", func() bool {
			c.produce("t", oneEach('A', "")...)
			c.settle(ack, c.wantAll(oneEach('A', "")...)...)
			return len(c.describe().Brokers) == clusterSize
		})
		c.busy.Store(false)
		values := oneEach('a', "")
		c.produce("t", values...)
		leased := c.wantAll(values...)
		virtual.Sleep(3 * time.Minute)
		for _, value := range values[1:] {
			c.settle(ack, leased[slices.IndexFunc(leased, func(r *quirev1.QueueRecord) bool { return string(r.Value) == value })])
			virtual.Sleep(3 * time.Minute)
		}
		if got := c.history(queueHistory()); len(got) < 3 || !slices.Equal(got[len(got)-3:], []string{"3/3", "2/2", "1/1"}) {
			t.Errorf("the history is %q", got)
		}
	})
}

func TestHistoryOfKafkaGroupIsKeptByTopic(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		for _, topic := range []string{"k", "l"} {
			c.createPartitioned(topic, 1)
			c.produce(topic, "a", "b", "c")
			c.kafka(c.kafkaCommit("", topic, 0), 0)
		}
		virtual.Sleep(2 * time.Minute)
		c.kafka(c.kafkaCommit("", "k", 2), 0)
		virtual.Sleep(2 * time.Minute)
		c.produce("l", "d")
		virtual.Sleep(2 * time.Minute)
		c.wantHistory(&quirev1.ReaderHistoryRequest{Topic: "k", Group: "g", Kafka: true}, "gap", "3", "1")
		c.wantHistory(&quirev1.ReaderHistoryRequest{Topic: "l", Group: "g", Kafka: true}, "gap", "3", "4")
	})
}

func TestUnchangedQueueIsNotMeasured(t *testing.T) {
	withConfiguredCluster(t, coordinator.Config{SweepEvery: time.Hour}, func(t *testing.T, c *cluster) {
		c.produce("t", "a", "b")
		c.settle(ack, c.await(1)...)
		virtual.Sleep(2 * time.Minute)
		var reads atomic.Int32
		key := c.queueKey("q")
		c.intercept(func(op operation) error {
			if slices.Equal(op.key, key) {
				reads.Add(1)
			}
			op.apply()
			return nil
		})
		virtual.Sleep(2 * time.Minute)
		if n := reads.Load(); n != 0 {
			t.Errorf("the state was accessed %d times", n)
		}
		c.settle(ack, c.await(1)...)
		virtual.Sleep(5 * time.Second)
		before := reads.Load()
		if virtual.Sleep(time.Minute); reads.Load() == before {
			t.Error("the state was not read after a change")
		}
	})
}

func TestHistoryNeedsUpgradedCluster(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.level.Store(9)
		c.wantError(wire.TypeReaderHistoryRequest, queueHistory(), status.NotSupported)
	})
}
