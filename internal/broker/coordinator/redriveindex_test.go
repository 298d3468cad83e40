package coordinator_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestJobRequestDoesNotListRedrivenJobs(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		ids := c.enqueue(0, "a", "b")
		c.settle(reject, c.await(2)...)
		redrive := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Redrive: true}
		for _, l := range c.deadLetters() {
			redrive.Ids = append(redrive.Ids, l.Id)
		}
		// Without a scan of all redriven records, the queue cannot load them either.
		all := append(statestore.QueuePrefix(c.queueKey("q")), 'r', 0, 0, 0, 0, 0, 0, 0, 0)
		c.drop(func(op operation) bool { return !op.write && bytes.Equal(op.key, all) })
		mustRetry[wire.Message](c, wire.TypeSettleDeadLettersRequest, redrive)
		c.wantJob(showJob, ids[0], "waiting redriven")
		c.wantJob(cancelJob, ids[0], "done canceled")
		c.heal()
		pass(10 * time.Second)
		jobs := c.await(10)
		c.want(jobs, "b/1")
		c.settle(ack, jobs...)
		if keys := c.letterKeys(); len(keys) > 0 {
			t.Errorf("keys are left: %v", keys)
		}
	})
}
