package coordinator_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestConcurrencyLimitHoldsThroughCrash(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.set("max-concurrency", "2")
		c.produce("t", "a", "b", "c", "d")
		held := c.claim(10, time.Hour)
		c.want(held, "a/1", "b/1")
		if c.want(c.claim(10, time.Hour)); c.describe().Holds.GetLimit() != "max-concurrency" {
			t.Errorf("holds are %v", c.describe().Holds)
		}
		began := time.Now()
		go func() {
			<-time.After(1234 * time.Millisecond)
			c.settle(ack, held[0])
		}()
		if c.want(c.await(10), "c/1"); (time.Since(began) - 1234*time.Millisecond).Abs() > 20*time.Millisecond {
			t.Errorf("the claim woke after %v", time.Since(began))
		}
		c.crash()
		c.want(c.await(10))
		c.confirms(ack, held[1]) // too late, but it shows that the job has ended
		c.want(c.await(10), "b/2")
	})
}

func TestRateLimitHoldsThroughCrash(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.set("max-rate", "2/8s")
		c.produce("t", "a", "b", "c")
		c.want(c.claim(10, time.Hour), "a/1", "b/1")
		began := time.Now()
		c.crash()
		if c.want(c.await(10), "a/2", "b/2"); (time.Since(began) - 8*time.Second).Abs() > 20*time.Millisecond {
			t.Errorf("the claim woke after %v", time.Since(began))
		}
		c.set("max-rate", "0")
		c.want(c.claim(10, time.Hour), "c/1")
	})
}

func TestShardsShareLimits(t *testing.T) {
	for name, value := range map[string]string{"max-concurrency": "2", "max-rate": "2/s"} {
		synctest.Test(t, func(t *testing.T) {
			d := openCut(t)
			d.set(name, value)
			for _, suffix := range []string{"1", "2", "3", "4"} {
				d.produce("t", oneEach('a', suffix)...)
			}
			var running, done atomic.Int32
			var workers sync.WaitGroup
			for range 6 {
				workers.Go(func() {
					for jobs := d.await(1); len(jobs) > 0; jobs = d.await(1) {
						if n := running.Add(1); n > 2 {
							t.Errorf("%s=%s: %d jobs have started within a second", name, value, n)
						}
						<-time.After(900 * time.Millisecond)
						running.Add(-1)
						d.settle(ack, jobs...)
						done.Add(1)
					}
				})
			}
			if workers.Wait(); done.Load() != 12 {
				t.Errorf("%s=%s: %d of 12 jobs are done", name, value, done.Load())
			}
		})
	}
}

func TestCrashingJobIsDeadLetteredAloneAcrossFailovers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.set("max-attempts", "5")
		c.produce("t", "bad", "good1", "good2", "good3")
		for round := 0; c.describe().Depth > 0; round++ {
			if round > 20 {
				t.Fatal("the queue does not drain")
			}
			var jobs []*quirev1.QueueRecord
			crashes := false
			for more := c.claim(10, time.Second); len(more) > 0; more = c.claim(10, time.Second) {
				for _, job := range more {
					jobs, crashes = append(jobs, job), crashes || string(job.Value) == "bad"
				}
			}
			if !crashes && len(jobs) > 0 {
				c.settle(ack, jobs...)
			}
			virtual.Sleep(4 * time.Second)
			c.crash()
		}
		if dead := c.dead(); len(dead) != 1 || string(dead[0].Record.Value) != "bad" || dead[0].Record.Attempt != 5 {
			t.Errorf("dead letters are %v, want the fifth attempt of bad", dead)
		}
	})
}
