package coordinator_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

// Most keys are outside their own partitions, so their positions change with each split, while they have backlogs in the log.
func TestQueueDeliversEachJobOnceWhilePartitionsAreAdded(t *testing.T) {
	for _, order := range []string{"none", "key"} {
		for _, shardAt := range []int{0, 2, 3} {
			t.Run(fmt.Sprint(order, "/", shardAt), func(t *testing.T) {
				withPartition(t, func(_ *testing.T, c *cluster) {
					c.set("order", order)
					w := newWorker(c)
					var want []string
					for _, partitions := range []int{2, 3, 6} {
						c.alterTopic(map[string]string{"partitions": fmt.Sprint(partitions)})
						for i := range 30 {
							want = append(want, fmt.Sprintf("%c%d", 'u'+i/5, len(want)))
							c.produceTo(i/5%partitions, want[len(want)-1])
						}
						if jobs := c.all(); len(jobs) > 0 {
							c.retryAfter(time.Minute, jobs...)
						}
						if virtual.Sleep(time.Second); partitions == shardAt {
							w.shardQueue()
						}
					}
					c.crash()
					virtual.Sleep(time.Minute)
					w.ackAll(want...)
				})
			})
		}
	}
}
