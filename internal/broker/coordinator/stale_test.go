package coordinator_test

import (
	"testing"
)

// A broker keeps a queue in memory after it has lost the leadership of its store. Another broker then shards the
// queue, which moves it to the directory, which the first broker now leads.
func TestFormerCoordinatorServesQueueThatWasShardedElsewhere(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.wantAll()
		c.mustMove(1) // led by node 1
		c.wantAll()
		c.elect(1)
		newWorker(c).shardQueue()
		c.produce("t", oneEach('a', "")...)
		c.wantAll(oneEach('a', "")...)
	})
}

func TestFormerCoordinatorServesQueueThatWasResumedElsewhere(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.lease("a")
		c.setPaused(true)
		c.elect(1)
		c.setPaused(false)
		c.elect(0)
		c.want(c.claim(10, 0), "a/2")
	})
}
