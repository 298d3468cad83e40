//go:build simruntime

package clustersim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// roundTrip is the round-trip time of every link in these scripts, those of clients included. Syncs take next to no time.
const roundTrip = 40 * time.Millisecond

// A shape is an operation, and the round trips that it may take for a client that was given the address of any one node. The
// floor is 1 for a read and 2 for a write: one to the leader and one to a follower.
type shape struct {
	name    string
	workers int
	limit   float64
	// prepare returns the operation of one worker. c was given the address of m.
	prepare func(w *world, c *client.Client, m *machine) (operation func() error)
}

var shapes = []shape{
	{"append", 1, 2.1, appendOne},
	{"append", 32, 2.4, appendOne},
	{"get", 1, 1.1, getKey},
	{"get", 32, 1.3, getKey},
	{"put", 1, 2.1, putKey},
	{"put", 32, 2.4, putKey},
	{"add to one counter", 32, 2.4, addToCounter},
	{"claim and ack", 1, 3.1, claimAndAck},
	{"claim and ack", 32, 4.1, claimAndAck},
	// None of the three topics is led by the queue's coordinator.
	{"claim and commit of put, add, append", 1, 7.1, claimAndCommit},
	{"claim and commit of put, add, append", 32, 8.6, claimAndCommit},
}

func TestRoundTrips(t *testing.T) {
	acrossZones(t, func(w *world) {
		for _, m := range w.machines {
			c := w.dial("client", []string{m.name + nativePort})
			for _, s := range shapes {
				got := w.roundTrips(s, c, m)
				if w.logf("%s, %d at once, through %s: %.2f round trips", s.name, s.workers, m.name, got); got > s.limit {
					w.failf("round-trips", "%s, %d at once, through %s: %.2f round trips, want at most %v", s.name, s.workers, m.name, got, s.limit)
				}
			}
		}
	})
}

// acrossZones starts three nodes whose links all take roundTrip. n2 leads the topics events and status, and n3 leads
// revenue and orders. The first queue that is used through n1 stays there.
func acrossZones(t *testing.T, script func(*world)) {
	p := plan{nodes: 3, latency: roundTrip / 2, syncTime: time.Microsecond, segmentAge: time.Hour, allServers: true}
	simulate(t, p, func(w *world) {
		w.enter("script")
		w.net.exact = true
		settings := []string{"segment-bytes=64MiB", "max-ranges=1"}
		w.createAt(w.machines[1], "events", client.TopicLog, settings...)
		w.createAt(w.machines[1], "status", client.TopicCache, settings...)
		w.createAt(w.machines[2], "revenue", client.TopicCounter, settings...)
		w.createAt(w.machines[2], "orders", client.TopicLog, settings...)
		jobs := make([]record.Record, 2500)
		for i := range jobs {
			jobs[i].Key = fmt.Append(nil, "k", i)
		}
		_, err := w.admin.Produce(w.ctx, "orders", jobs...)
		w.must(err)
		script(w)
	})
}

// roundTrips returns the median latency of a shape, in round trips. Workers pause at random, so they do not arrive in step.
func (w *world) roundTrips(s shape, c *client.Client, m *machine) float64 {
	const warmUp = 4
	// Some operations wait for a background write, such as the clean-up of the last transaction. In a small sample they can be the majority.
	samples := max(7, 31/s.workers)
	var latencies []time.Duration
	var workers sync.WaitGroup
	for range s.workers {
		workers.Go(func() {
			operation := s.prepare(w, c, m)
			for i := range warmUp + samples {
				time.Sleep(rand.N(2 * roundTrip))
				began := time.Now()
				if w.must(operation()); i >= warmUp {
					latencies = append(latencies, time.Since(began))
				}
			}
		})
	}
	w.await("round-trips", &workers)
	slices.Sort(latencies)
	return float64(latencies[len(latencies)/2]) / float64(roundTrip)
}

func randomKey() []byte { return fmt.Append(nil, "k", rand.N(1000)) }

func appendOne(w *world, c *client.Client, _ *machine) func() error {
	return func() error { _, err := c.Produce(w.ctx, "events", record.Record{Key: randomKey()}); return err }
}

func getKey(w *world, c *client.Client, _ *machine) func() error {
	return func() error { _, _, err := c.Cache("status").Get(w.ctx, randomKey()); return err }
}

func putKey(w *world, c *client.Client, _ *machine) func() error {
	return func() error { _, err := c.Cache("status").Put(w.ctx, randomKey(), []byte("v")); return err }
}

func addToCounter(w *world, c *client.Client, _ *machine) func() error {
	return func() error { _, err := c.Counter("revenue").Add(w.ctx, []byte("total"), 1); return err }
}

func claimAndAck(w *world, c *client.Client, _ *machine) func() error {
	q := c.Queue("orders", "work")
	return func() error { return q.Ack(w.ctx, w.claimOne(q).Receipt) }
}

func claimAndCommit(w *world, c *client.Client, _ *machine) func() error {
	q := c.Queue("orders", "work")
	return func() error {
		job := w.claimOne(q)
		var tx client.Tx
		tx.Put("status", job.Key, []byte("v"))
		tx.Add("revenue", []byte("total"), 1)
		tx.Append("events", record.Record{Key: job.Key})
		return q.Commit(w.ctx, &tx, job.Receipt)
	}
}

func (w *world) claimOne(q *client.Queue) client.Job {
	for {
		jobs, err := q.Claim(w.ctx, 1)
		if w.must(err); len(jobs) > 0 {
			return jobs[0]
		}
	}
}
