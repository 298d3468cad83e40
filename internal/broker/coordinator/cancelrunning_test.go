package coordinator_test

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestCanceledJobKeepsSlotAndKeyThroughMoves(t *testing.T) {
	for setting, value := range map[string]string{"order": "key", "max-concurrency": "1"} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.set(setting, value)
			ids := c.enqueue(0, "a1", "a2")
			running := c.claim(1, time.Hour)[0]
			c.wantJob(cancelJob, ids[0], "done canceled")
			waiting := c.startClaim("w")
			for _, move := range []func(){
				func() {},
				func() { c.nodes[0].Load().coordinator.HandOver(t.Context(), func(context.Context) { c.elect(1) }) },
				c.crash,
			} {
				move()
				virtual.Sleep(4 * time.Second)
				job := mustRetry[*quirev1.JobResponse](c, wire.TypeJobRequest, &quirev1.JobRequest{Topic: "t", Queue: "q", Id: ids[0]})
				if c.confirms(quirev1.SettleRequest_VERDICT_EXTEND, running) || len(c.claim(1, 0)) > 0 || job.LeaseEndsUs == 0 {
					t.Fatalf("%s: the canceled job does not hold the next one back: %v", setting, job)
				}
			}
			if len(waiting) > 0 { // the crash may have failed it
				c.want((<-waiting).GetRecords())
				waiting = c.startClaim("w")
				virtual.Sleep(time.Second)
			}
			c.confirms(quirev1.SettleRequest_VERDICT_RELEASE, running)
			if virtual.Sleep(200 * time.Millisecond); len(waiting) == 0 {
				t.Fatalf("%s: the waiting claim was not woken", setting)
			}
			c.want((<-waiting).GetRecords(), "a2/1")
		})
	}
}
