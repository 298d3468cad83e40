//go:build ci && linux

package e2e

import (
	"flag"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// The benchmarks in this file measure queues with many waiting jobs. Run them with -benchtime 1x.

var waitingScale = flag.Float64("waiting-scale", 1, "scales the numbers of jobs in the benchmarks of waiting jobs")

func scaled(n int) int { return int(float64(n) * *waitingScale) }

// jobQueue is the queue "q" of a topic of its own. Its jobs have distinct keys and values of 100 bytes.
type jobQueue struct {
	b     *testing.B
	cl    *client.Client
	topic string
	*client.Queue
	produced int
}

func newJobQueue(b *testing.B, cl *client.Client, topic, order string) *jobQueue {
	q := &jobQueue{b: b, cl: cl, topic: topic, Queue: cl.Queue(topic, "q")}
	_, err := cl.Admin().CreateTopic(b.Context(), topic, client.TopicConfig{})
	if err == nil {
		_, err = q.Alter(b.Context(), map[string]string{"order": order})
	}
	q.must(err)
	return q
}

func (q *jobQueue) must(err error) {
	q.b.Helper()
	if err != nil {
		q.b.Fatal(err)
	}
}

// produce appends n jobs. notBefore may be nil.
func (q *jobQueue) produce(n int, notBefore func(i int) time.Time) {
	p := q.cl.NewProducer(q.topic)
	for i := range n {
		q.produced++
		r := record.Record{Key: fmt.Append(nil, q.produced), Value: fmt.Appendf(nil, "%100d", q.produced)}
		if notBefore != nil {
			r.NotBefore = notBefore(i)
		}
		q.must(p.Send(q.b.Context(), r, nil))
	}
	q.must(p.Close(q.b.Context()))
}

// drain claims n jobs with four consumers, 100 at a time, and returns the jobs per second. It acks them, or nacks them if
// retryAfter is positive.
func (q *jobQueue) drain(n int, retryAfter time.Duration) float64 {
	var left, finished atomic.Int64
	left.Store(int64(n))
	g, ctx := errgroup.WithContext(q.b.Context())
	began := time.Now()
	for range 4 {
		g.Go(func() error {
			for left.Load() > 0 {
				jobs, err := q.Claim(ctx, 100, client.ClaimMaxWait(time.Second))
				var receipts []string
				for _, job := range jobs {
					if receipts = append(receipts, job.Receipt); time.Now().Before(job.NotBefore) || job.Attempt > 1 {
						err = fmt.Errorf("attempt %d of job %s is early", job.Attempt, job.Key)
					}
				}
				switch {
				case err != nil || len(jobs) == 0:
				case retryAfter > 0:
					err = q.Nack(ctx, retryAfter, receipts...)
				default:
					err = q.Ack(ctx, receipts...)
				}
				if err != nil {
					return err
				}
				if len(jobs) > 0 && left.Add(-int64(len(jobs))) == 0 {
					finished.Store(int64(time.Since(began)))
				}
			}
			return nil
		})
	}
	q.must(g.Wait())
	return float64(n) / time.Duration(finished.Load()).Seconds()
}

// parkAll makes the queue read its topic, which must hold n delayed jobs. The count of delayed jobs includes unread ones, so it
// appends a ready job and waits for that.
func (q *jobQueue) parkAll(n int) {
	q.produce(1, nil)
	for {
		jobs, err := q.Claim(q.b.Context(), 1000, client.ClaimMaxWait(time.Second))
		if q.must(err); len(jobs) == 0 {
			continue
		}
		if len(jobs) > 1 || !jobs[0].NotBefore.IsZero() {
			q.b.Fatal("a job was due before all had been read")
		}
		q.must(jobs[0].Ack(q.b.Context()))
		d, err := q.Describe(q.b.Context())
		if q.must(err); d.Delayed != uint64(n) {
			q.b.Fatalf("%d jobs are delayed, want %d", d.Delayed, n)
		}
		return
	}
}

func median(rates []float64) float64 { return slices.Sorted(slices.Values(rates))[len(rates)/2] }

// BenchmarkNewJobsBesideRetries compares the rate of a queue in which 1,000,000 jobs wait for a retry with that of a queue
// in which none does. The two take turns, five times.
func BenchmarkNewJobsBesideRetries(b *testing.B) {
	for _, order := range []string{"none", "key"} {
		b.Run("order="+order, func(b *testing.B) {
			cl := newCluster(b, 1).dial()
			idle, busy := newJobQueue(b, cl, "idle", order), newJobQueue(b, cl, "busy", order)
			busy.produce(scaled(1_000_000), nil)
			b.ReportMetric(busy.drain(scaled(1_000_000), time.Hour), "nacks/s")
			rates := map[*jobQueue][]float64{}
			for range 5 {
				for _, q := range []*jobQueue{idle, busy} {
					q.produce(scaled(200_000), nil)
					rates[q] = append(rates[q], q.drain(scaled(200_000), 0))
				}
			}
			b.ReportMetric(median(rates[idle]), "jobs/s-alone")
			b.ReportMetric(median(rates[busy]), "jobs/s-beside")
			b.ReportMetric(median(rates[busy])/median(rates[idle]), "ratio")
		})
	}
}

// BenchmarkJobsDueAtOnce compares the rate of 100,000 jobs that fall due within one second, in random order, with that of
// as many ready jobs. The clock starts at the end of that second.
func BenchmarkJobsDueAtOnce(b *testing.B) {
	n, cl := scaled(100_000), newCluster(b, 1).dial()
	q := newJobQueue(b, cl, "jobs", "none")
	var ready, due []float64
	for range 3 {
		q.produce(n, nil)
		ready = append(ready, q.drain(n, 0))
		at := time.Now().Add(15 * time.Second)
		q.produce(n, func(i int) time.Time { return at.Add(time.Duration(i*7919%1_000_000) * time.Microsecond) })
		q.parkAll(n)
		// A claim that waits across the start of that second shows that no job is early.
		<-time.After(time.Until(at) - time.Second)
		first, err := q.Claim(b.Context(), 1, client.ClaimMaxWait(5*time.Second))
		if q.must(err); len(first) != 1 || time.Now().Before(first[0].NotBefore) {
			b.Fatalf("the first claim has got %v", first)
		}
		q.must(first[0].Ack(b.Context()))
		<-time.After(time.Until(at) + time.Second)
		due = append(due, q.drain(n-1, 0))
	}
	b.ReportMetric(median(ready), "jobs/s-ready")
	b.ReportMetric(median(due), "jobs/s-due")
	b.ReportMetric(median(due)/median(ready), "ratio")
}

// BenchmarkFailoverWithDelayedJobs stores 10,000,000 jobs that are due at random times of the next day but one, in three
// nodes with 256 MiB each. It then kills the queue's coordinator, and measures the time until a new job and a due one have been
// delivered. It also reports the highest resident memory of any node.
func BenchmarkFailoverWithDelayedJobs(b *testing.B) {
	c := &cluster{t: b, dir: b.TempDir()}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.extra = []string{"--memory", fmt.Sprint(memoryBudget)}
		c.start(m)
	}
	c.status("three nodes", allAlive(3))
	n, q := scaled(10_000_000), newJobQueue(b, c.dial(), "jobs", "none")
	tomorrow := time.Now().Add(24 * time.Hour)
	q.produce(n, func(i int) time.Time { return tomorrow.Add(time.Duration(i*7919%86_400_000) * time.Millisecond) })
	began := time.Now()
	q.parkAll(n)
	b.ReportMetric(float64(n)/time.Since(began).Seconds(), "parked/s")
	due := time.Now().Add(15 * time.Second)
	q.produce(1, func(int) time.Time { return due })
	q.parkAll(n + 1)
	<-time.After(time.Until(due))
	q.produce(1, nil)

	d, err := q.Describe(b.Context())
	q.must(err)
	var peak int
	for _, m := range c.nodes {
		peak = max(peak, m.peakMemory(b))
	}
	i := slices.IndexFunc(c.nodes, func(m *machine) bool { return m.name == d.Brokers[0] })
	others := slices.Delete(slices.Clone(c.nodes), i, i+1)
	q.Queue = c.dial(others...).Queue("jobs", "q")
	c.nodes[i].Kill()
	killed := time.Now()
	for seen := 0; seen < 2; {
		jobs, err := q.Claim(b.Context(), 2, client.ClaimMaxWait(10*time.Second))
		q.must(err)
		seen += len(jobs)
	}
	b.ReportMetric(time.Since(killed).Seconds(), "s/failover")
	for _, m := range others {
		peak = max(peak, m.peakMemory(b))
	}
	b.ReportMetric(float64(peak)/(1<<20), "peak-MiB")
}
