package coordinator_test

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func withPartition(t *testing.T, f func(*testing.T, *cluster)) {
	withConfiguredCluster(t, coordinator.Config{RestAfter: time.Hour, MaxLine: 2}, func(t *testing.T, c *cluster) {
		c.alterTopic(map[string]string{"partitions": "1"})
		f(t, c)
	})
}

// compactAway turns compaction on, and waits until it has removed a record.
func (c *cluster) compactAway(id string) {
	c.t.Helper()
	c.alterTopic(map[string]string{"compact": "true", "compact-within": "1s"})
	c.expireLog(id)
}

func TestRedeliveryDoesNotTakeNeighbourOfSupersededJob(t *testing.T) {
	withPartition(t, func(_ *testing.T, c *cluster) {
		ids := c.enqueue(0, "a1", "b1", "c1", "a2", "c2")
		jobs := c.claim(5, time.Hour)
		c.compactAway(ids[0])
		virtual.Sleep(2 * time.Second)
		c.wantJob(cancelJob, ids[2], "done canceled")
		c.failWith("again", 0, jobs...)
		c.want(c.all(), "b1/2", "a2/2", "c2/2")
		c.wantJob(showJob, ids[0], "record_not_found")
		c.wantJob(showJob, ids[1], "leased")
		virtual.Sleep(2 * time.Second)
		c.wantMissed(1, 3)
	})
}

func TestSupersededJobsEndAndReleaseTheirKeys(t *testing.T) {
	for _, sharded := range []bool{false, true} {
		withPartition(t, func(_ *testing.T, c *cluster) {
			w := newWorker(c)
			if c.set("order", "key"); sharded {
				w.shardQueue()
			}
			id := c.enqueue(0, "a1")[0]
			c.failWith("later", time.Hour, c.await(1)...)
			c.enqueue(time.Hour, "b1")
			c.enqueue(0, "a2", "a3", "a4", "a5")
			c.readAll()
			c.enqueue(0, "b2")
			c.compactAway(id)
			w.ackAll("a5", "b2")
		})
	}
}

func TestSupersededJobLeavesReadAhead(t *testing.T) {
	withPartition(t, func(_ *testing.T, c *cluster) {
		ids := c.enqueue(0, "a1", "b1", "b2")
		c.settle(ack, c.await(1)...)
		c.compactAway(ids[1])
		virtual.Sleep(2 * time.Second)
		c.wantMissed(1, 1)
		c.wantAll("b2")
	})
}

func TestFirstClaimAfterLoadSkipsSupersededCopy(t *testing.T) {
	withPartition(t, func(_ *testing.T, c *cluster) {
		ids := c.enqueue(time.Minute, "a1", "a2")
		c.readAll()
		c.crash()
		c.compactAway(ids[0])
		virtual.Sleep(time.Minute)
		c.wantAll("a2")
	})
}

func TestHoleAtEndOfLogLeavesNoBacklog(t *testing.T) {
	withPartition(t, func(t *testing.T, c *cluster) {
		c.enqueue(0, "a")
		newWorker(c).ackAll("a")
		c.crash()
		c.enqueue(0, "x1", "x2")
		c.wantMissed(0, 2)
		c.requestErasure()
		c.wantMissed(0, 0)
		c.readAll()
		behind, _, err := c.RetentionHolds(t.Context(), c.topicID("t"))
		c.check(err)
		if lag, err := c.Lag(t.Context(), "t", behind[0]); err != nil || lag.Records > 0 {
			t.Errorf("the stored cursor has the lag %+v, %v", lag, err)
		}
	})
}
