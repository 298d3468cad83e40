//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// killCoordinator kills the node that coordinates the queue, and restarts it after the failover.
func (w *world) killCoordinator(q *client.Queue) {
	var d client.QueueDescription
	w.eventually("queue-stuck", func(ctx context.Context) (err error) { d, err = q.Describe(ctx); return err })
	m := w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == d.Brokers[0] })]
	defer faults["power"](w, m)()
	time.Sleep(10 * time.Second)
}

func TestQueueLimitsHoldThroughFailover(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		const concurrency, rate, period = 3, 8, 20 * time.Second
		w.createAt(n1, "t", client.TopicLog)
		q := w.client("workers").Queue("t", "q")
		_, err := q.Alter(w.ctx, map[string]string{"max-concurrency": fmt.Sprint(concurrency), "max-rate": fmt.Sprint(rate, "/", period)})
		w.must(err)
		for range 14 {
			w.must(produce(w.admin, "t", 1)(w.ctx))
		}
		ctx, stop := context.WithCancel(w.ctx)
		var workers sync.WaitGroup
		var starts []time.Time
		running := 0
		for range 2 {
			workers.Go(func() {
				w.must(q.Process(ctx, func(context.Context, client.Job) error {
					starts, running = append(starts, time.Now()), running+1
					if n := len(starts); running > concurrency || n > rate && time.Since(starts[n-1-rate]) < period-100*time.Millisecond {
						w.must(fmt.Errorf("%d jobs are running, after starts at %v", running, starts))
					}
					time.Sleep(6 * time.Second)
					running--
					return nil
				}, client.ProcessWorkers(4)))
			})
		}
		time.Sleep(7 * time.Second)
		w.killCoordinator(q)
		time.Sleep(time.Minute)
		w.expectEmptyQueue("t")
		stop()
		w.await("stop", &workers)
	})
}

func TestJobThatKillsWorkersDiesAloneThroughFailover(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		c := w.client("workers")
		q := c.Queue("t", "q")
		for _, value := range []string{"good", "bad", "good", "good", "good"} {
			_, err := c.Produce(w.ctx, "t", record.Record{Value: []byte(value)})
			w.must(err)
		}
		for round := range 15 {
			// Failed requests only cost a round.
			jobs, _ := q.Claim(w.ctx, 10, client.ClaimLease(time.Second))
			if !slices.ContainsFunc(jobs, func(job client.Job) bool { return string(job.Value) == "bad" }) {
				for _, job := range jobs {
					_ = job.Ack(w.ctx)
				}
			}
			if time.Sleep(3 * time.Second); round == 2 {
				w.killCoordinator(q)
			}
		}
		w.expectEmptyQueue("t")
		var dead []string
		for letter, err := range q.DeadLetters(w.ctx) {
			w.must(err)
			dead = append(dead, fmt.Sprint(string(letter.Value), "/", letter.Attempts))
		}
		if !slices.Equal(dead, []string{"bad/5"}) {
			w.must(fmt.Errorf("the dead letters are %v", dead))
		}
	})
}
