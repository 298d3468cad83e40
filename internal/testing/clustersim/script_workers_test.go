//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The simulation has no logins and therefore no quotas. A worker treats full disks in the same way.
func TestWorkersWaitForFullDisksWithoutUsingAttempts(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		const jobs = 10
		w.createAt(n1, "t", client.TopicLog)
		w.createAt(n1, "results", client.TopicLog)
		w.createAt(n1, "filler", client.TopicLog, "segment-bytes=4MiB", "max-ranges=1")
		c := w.via(n3)
		q := c.Queue("t", "q")
		_, err := q.Alter(w.ctx, map[string]string{"max-attempts": "1"})
		w.must(err)
		for range jobs {
			w.must(produce(c, "t", 1)(w.ctx))
		}
		leaveSpace(8<<20, n1, n2, n3)
		w.fillWith(func(ctx context.Context, _ int) error { return produce(c, "filler", 500_000)(ctx) })

		waits := map[status.Code]int{}
		work := func(ctx context.Context) {
			w.must(q.Process(ctx, func(_ context.Context, job client.Job) error {
				job.Tx.Append("results", record.Record{Value: make([]byte, 600_000)})
				return nil
			}, client.ProcessWorkers(4), client.ClaimLease(5*time.Second), client.ProcessTimeout(time.Second),
				client.ProcessOnWait(func(err error) { waits[status.CodeOf(err)]++ })))
		}
		// The first worker is replaced while it waits, as in a deployment.
		first, cancel := context.WithTimeout(w.ctx, 20*time.Second)
		defer cancel()
		work(first)
		second, stop := context.WithCancel(w.ctx)
		var worker sync.WaitGroup
		worker.Go(func() { work(second) })
		time.Sleep(20 * time.Second)
		leaveSpace(1<<30, n1, n2, n3)
		w.expectEmptyQueue("t")
		stop()
		w.await("stop", &worker)

		d, err := q.Describe(w.ctx)
		w.must(err)
		results, err := c.Admin().DescribeTopic(w.ctx, "results")
		w.must(err)
		if d.Dead != 0 || results.Records() != jobs || waits[status.DiskFull] == 0 {
			w.must(fmt.Errorf("%d dead letters and %d results of %d jobs, after the waits %v", d.Dead, results.Records(), jobs, waits))
		}
	})
}
