//go:build simruntime

package clustersim

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// Each node stops as soon as the one before it is healthy again, so the handovers meet the moves that balance the state stores.
func TestRollingRestartsKeepLeases(t *testing.T) {
	p := plan{nodes: 3, latency: 2 * time.Millisecond, syncTime: 5 * time.Millisecond, segmentAge: time.Hour, preempt: true, spreadLeaders: true}
	simulate(t, p, func(w *world) {
		w.enter("script")
		w.createTopic("t", client.TopicLog)
		working, stop := context.WithCancel(w.ctx)
		var workers sync.WaitGroup
		acked := 0
		var clients []*client.Client
		for _, m := range w.machines {
			clients = append(clients, w.via(m))
		}
		for _, queue := range []string{"a", "b", "c"} {
			for range 3 {
				workers.Go(func() {
					for working.Err() == nil {
						acked += w.workThroughJobs(working, clients, queue)
					}
				})
			}
		}
		for range 2 {
			for _, m := range w.machines {
				time.Sleep(rand.N(4 * time.Second))
				restartProcess(w, m)()
				w.eventually("restart", w.healthy)
			}
		}
		stop()
		if w.await("stop", &workers); acked == 0 {
			w.failf("script", "no job was acknowledged")
		}
	})
}

// The disk of the restarted node hangs before it has stored the catalog's new entries. It counts as alive for three more seconds.
func TestRestartedNodeGetsNoLeadersBeforeItCatchesUp(t *testing.T) {
	spreadScenario(t, func(w *world, n1, _, n3 *machine) {
		release := faults["kill"](w, n3)
		time.Sleep(5 * time.Second)
		w.createMany(n1, "missed", client.TopicLog, 2)
		for release(); n3.running() == nil; {
			time.Sleep(100 * time.Microsecond)
		}
		resume := faults["hungdisk"](w, n3)
		time.Sleep(1500 * time.Millisecond)
		w.createMany(n1, "early", client.TopicLog, 2)
		if counts := n1.leaderCounts(); counts["n3"] > 0 {
			w.failf("starting-leader", "before n3 has caught up, the nodes lead %v topics", counts)
		}
		resume()
		w.eventually("restart", w.healthy)
		time.Sleep(time.Second)
		w.createMany(n1, "late", client.TopicLog, 2)
		w.expectLeaderCounts(2, 2)
	})
}

// throughAny sends a request to random nodes until one responds, like a load balancer that knows no readiness.
func throughAny(ctx context.Context, clients []*client.Client, request func(context.Context, *client.Client) error) (err error) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		err = request(attempt, pick(clients...))
		if cancel(); err == nil || status.CodeOf(err) == status.StaleReceipt {
			break
		}
	}
	return err
}

// workThroughJobs adds a job, claims a few, and acknowledges them one by one. It returns the number of acknowledged jobs.
func (w *world) workThroughJobs(ctx context.Context, clients []*client.Client, queue string) (acked int) {
	var jobs []client.Job
	_ = throughAny(ctx, clients, func(ctx context.Context, c *client.Client) (err error) {
		if err = produce(c, "t", 1)(ctx); err == nil {
			jobs, err = c.Queue("t", queue).Claim(ctx, 3, client.ClaimLease(5*time.Minute))
		}
		return err
	})
	for _, job := range jobs {
		time.Sleep(rand.N(300 * time.Millisecond))
		err := throughAny(ctx, clients, func(ctx context.Context, c *client.Client) error { return c.Queue("t", queue).Ack(ctx, job.Receipt) })
		if status.CodeOf(err) == status.StaleReceipt {
			w.failf("lost-lease", "queue %s: %v", queue, err)
		} else if err == nil {
			acked++
		}
	}
	return acked
}
