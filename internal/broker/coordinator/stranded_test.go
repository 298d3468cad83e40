package coordinator_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// parkHeads makes the jobs 0 to keys-1, each of its own key, wait for an hour. It returns the start of the later records.
func (d *session) parkHeads(keys int) logreader.Start {
	d.t.Helper()
	d.set("order", "key")
	d.produceJobs(0, keys, keys, 0)
	d.failAll(keys, time.Hour)
	virtual.Sleep(time.Second)
	return logreader.Start{Kind: logreader.StartTime, Time: d.Now()}
}

func TestKeyOfTrimmedJobIsReleasedAfterCrash(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		later := c.parkHeads(1)
		c.produce("t", "x")
		c.failAll(1, time.Hour)
		c.produce("t", "x")
		c.produceJobs(1, 1, 1, 0)
		c.readAll()
		// The trimmed job is alone in its run, so it is dropped without a write, while the others cannot be moved.
		c.drop(func(op operation) bool { return op.writesTo(statestore.SideStore(0)) })
		c.trimBefore(later)
		if c.readAll(); c.describe().Missed != 1 {
			t.Fatalf("before the crash: %v", c.describe())
		}
		c.crashAndHeal()
		c.want(c.await(10), "1/1")
		c.readAll() // the key whose first job still waits stays blocked
	})
}

func TestCancelInFullQueueReleasesItsKey(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.set("order", "key")
		id := c.enqueue(0, "a1", "a2")[0]
		c.failAll(1, time.Hour)
		c.readAll()
		c.produceJobs(0, rq.Window, rq.Window, 0)
		leased := c.all()
		c.wantJob(cancelJob, id, "done canceled")
		for some := range slices.Chunk(leased, 1000) {
			c.settle(ack, some...)
		}
		c.each(rq.Window-len(leased)+1, func(jobs []*quirev1.QueueRecord) { c.settle(ack, jobs...) })
	})
}
