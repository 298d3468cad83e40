//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"maps"
	"slices"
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

// With a network between the worker and the queue, most stops find a claim or an acknowledgement in flight.
func TestStopsOfBusyWorkersThroughAnyNodeCostNoJob(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		const stops, jobsPerStop = 30, 40
		w.createAt(n1, "t", client.TopicLog)
		clients := []*client.Client{w.via(n1), w.via(n2), w.via(n3)}
		_, err := clients[0].Queue("t", "q").Alter(w.ctx, map[string]string{"max-attempts": "1"})
		w.must(err)
		runs := map[string]int{}
		for range stops {
			c := pick(clients...)
			_, err := c.Produce(w.ctx, "t", make([]record.Record, jobsPerStop)...)
			w.must(err)
			ctx, stop := context.WithTimeout(w.ctx, between(time.Millisecond, 100*time.Millisecond))
			w.must(c.Queue("t", "q").Process(ctx, func(_ context.Context, job client.Job) error {
				runs[job.ID]++
				time.Sleep(between(100*time.Microsecond, 10*time.Millisecond))
				return nil
			}, client.ProcessWorkers(4)))
			stop()
			if d, err := c.Queue("t", "q").Describe(w.ctx); err != nil || d.InFlight > 0 {
				w.failf("stranded", "%d jobs stay leased after a stop, error %v", d.InFlight, err)
			}
		}
		w.must(clients[2].Queue("t", "q").Process(w.ctx, func(_ context.Context, job client.Job) error { runs[job.ID]++; return nil },
			client.ProcessWorkers(100), client.ProcessUntilIdle()))
		if most := slices.Max(slices.Collect(maps.Values(runs))); len(runs) != stops*jobsPerStop || most > 1 {
			w.failf("stranded", "%d of %d jobs ran, up to %d times", len(runs), stops*jobsPerStop, most)
		}
	})
}
