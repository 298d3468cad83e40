//go:build ci

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// shop is a cluster that takes orders, with the worker processes that bill them.
type shop struct {
	*cluster
	cl      *client.Client
	workers []*devcluster.Process
	// placed is the number of orders so far.
	placed int
}

// Revenue is exact to the cent, and each order has one status, one event and one invoice, while workers and brokers
// are killed and paused and topics are split and merged.
//
// If QUIRE_RELEASED names the program of a released build, the cluster starts with that, and is upgraded with a
// backlog of orders. QUIRE_ORDERS sets the number of orders, which is 3,500 by default. Each 12,000 add another cycle
// of faults.
func TestOrdersTakeEffectOnceAmongUpgradesAndFaults(t *testing.T) {
	t.Parallel()
	orders, err := strconv.Atoi(cmp.Or(os.Getenv("QUIRE_ORDERS"), "3500"))
	if err != nil || orders < 100 {
		t.Fatalf("QUIRE_ORDERS must be a number of at least 100, got %q", os.Getenv("QUIRE_ORDERS"))
	}
	started := time.Now()
	s := openShop(t, os.Getenv("QUIRE_RELEASED"), orders/20)
	defer s.logDiagnosis()
	faults := s.faults()
	rounds := len(faults) * max(orders/12_000, 1)
	for round := range rounds {
		earlier := s.placed
		placing := make(chan error, 1)
		go func() {
			err := s.place(s.placed + (orders-s.placed)/(rounds-round))
			if err != nil {
				t.Log(err) // now, because the test may time out while it waits for the orders to be billed
			}
			placing <- err
		}()
		s.awaitBilling(earlier + 1) // so that each fault meets busy workers, however slow the machine is
		faults[round%len(faults)]()
		s.reshapeTopics(round)
		if err := <-placing; err != nil {
			t.Fatal(err)
		}
		t.Logf("%v: round %d is over, and %d orders are placed", time.Since(started).Round(time.Second), round, s.placed)
	}
	s.awaitBacklog()
	t.Logf("%v: all orders are processed", time.Since(started).Round(time.Second))
	for _, w := range s.workers {
		w.Kill()
	}
	s.checkBooks()
}

// openShop starts the cluster, creates the topics, the queue and a backlog of orders, and starts the workers.
func openShop(t *testing.T, released string, backlog int) *shop {
	const secret = "a secret of the tests, long enough"
	s := &shop{cluster: &cluster{t: t, dir: t.TempDir()}}
	file := filepath.Join(s.dir, "secret")
	s.must(os.WriteFile(file, []byte(secret), 0o600))
	current := []string{"--secret", secret, "--busy-queue", "1"} // the queue is sharded during the test
	for i := range 3 {
		m := s.prepare(fmt.Sprint("n", i+1))
		if m.released, m.extra = released, current; released != "" {
			m.extra = []string{"--secret-file", file}
		}
		s.start(m)
	}
	s.status("three nodes", allAlive(3))
	s.cl = s.dial()
	for i, topic := range [][2]string{
		{"orders", "log"}, {"status", "cache"}, {"revenue", "counter"}, {"events", "log"}, {"totals", "cache"}, {"invoices", "log"},
	} {
		_, err := s.dial(s.nodes[i%3]).Admin().CreateTopic(t.Context(), topic[0], client.TopicConfig{Type: topic[1]})
		s.must(err)
	}
	_, err := s.cl.Queue("orders", "billing").Alter(t.Context(), map[string]string{"max-attempts": "0"})
	s.must(err)
	producer := s.cl.NewProducer("orders")
	for ; s.placed < backlog; s.placed++ {
		s.must(producer.Send(t.Context(), orderRecord(s.placed), nil))
	}
	s.must(producer.Close(t.Context()))
	if released != "" {
		for m, program := range s.upgradeSteps() {
			s.must(m.Stop(waitTimeout))
			if m.released = program; program == "" {
				m.extra = current
			}
			s.restart(m)
		}
	}
	for _, m := range s.nodes {
		one := s.dial(m)
		eventually(t, m.name+" accepts transactions", func() bool {
			var tx client.Tx
			tx.Add("revenue", customerOf(0), 0)
			_, err := one.Commit(t.Context(), &tx, "probe of "+m.name)
			return err == nil
		})
	}
	s.workers = make([]*devcluster.Process, 3)
	for i := range s.workers {
		s.startWorker(i)
	}
	return s
}

// logDiagnosis logs the state of the queue and the group if the test has failed.
func (s *shop) logDiagnosis() {
	if !s.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	report := func(v any, err error) { s.t.Logf("%T: %+v, error: %v", v, v, err) }
	report(s.cl.Queue("orders", "billing").Why(ctx))
	report(s.cl.Queue("orders", "billing").Describe(ctx))
	report(s.cl.Group("orders", "invoicing").Why(ctx))
	report(s.cl.Group("orders", "invoicing").Describe(ctx))
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func orderRecord(order int) record.Record {
	return record.Record{Key: customerOf(order), Value: fmt.Append(nil, order)}
}

func (s *shop) startWorker(i int) {
	program, err := os.Executable()
	s.must(err)
	brokers := []string{s.nodes[i%3].listen, s.nodes[(i+1)%3].listen, s.nodes[(i+2)%3].listen}
	s.workers[i], err = devcluster.Start(devcluster.Command{
		Line: []string{program}, Env: append(os.Environ(), asOrderWorker+"="+strings.Join(brokers, ",")),
		Log: filepath.Join(s.dir, fmt.Sprint("worker", i, ".log")),
	})
	s.must(err)
	s.t.Cleanup(s.workers[i].Kill)
}

// await is like eventually, but fails at once if a worker has stopped by itself.
func (s *shop) await(what string, f func() bool) {
	s.t.Helper()
	eventually(s.t, what, func() bool {
		for _, w := range s.workers {
			select {
			case <-w.Exited():
				s.t.Fatalf("a worker has exited: %s", w.LogTail(5))
			default:
			}
		}
		return f()
	})
}

// faults returns one cycle of faults. Each returns with all processes running.
func (s *shop) faults() (list []func()) {
	for i, m := range s.nodes {
		list = append(list, func() {
			s.workers[i].Kill()
			m.Kill()
			s.startWorker(i)
			s.restart(m)
		}, func() {
			// The node and the worker resume once the cluster has replaced them, and still hold their old state.
			worker := s.workers[(i+1)%3]
			s.must(worker.Signal(syscall.SIGSTOP))
			m.pause()
			other := s.dial(s.nodes[(i+1)%3])
			s.await(m.name+" is declared down", func() bool {
				c, err := other.Admin().ClusterStatus(s.t.Context())
				return err == nil && c.Led && !allAlive(3)(&c)
			})
			m.resume()
			s.must(worker.Signal(syscall.SIGCONT))
			s.status("three nodes again", allAlive(3))
		})
	}
	return append(list, func() {
		s.killAll()
		s.restart(s.nodes...)
	})
}

// reshapeTopics splits two topics and merges a third, while the workers catch up after a fault.
func (s *shop) reshapeTopics(round int) {
	topics := []string{"orders", "revenue", "events", "status", "totals", "invoices"}
	for i := range 3 {
		topic := topics[(2*round+i+5)%len(topics)]
		eventually(s.t, "a split or merge of "+topic, func() (done bool) {
			var err error
			if i == 0 {
				err = s.cl.Admin().MergeTopic(s.t.Context(), topic)
			} else {
				err = s.cl.Admin().SplitTopic(s.t.Context(), topic, nil)
			}
			return err == nil || status.CodeOf(err) == status.InvalidArgument // a single range cannot be merged
		})
	}
}

// place appends orders up to the given number, with transactions that have no input.
func (s *shop) place(until int) error {
	for deadline := time.Now().Add(2 * waitTimeout); s.placed < until; {
		var tx client.Tx
		n := min(until-s.placed, 50)
		for i := range n {
			tx.Append("orders", orderRecord(s.placed+i))
		}
		switch _, err := s.cl.Commit(s.t.Context(), &tx, fmt.Sprint("orders from ", s.placed)); {
		case err == nil:
			s.placed += n
		case time.Now().After(deadline) || !status.Lookup(status.CodeOf(err)).Retryable:
			return fmt.Errorf("place order %d: %w", s.placed, err)
		}
	}
	return nil
}

// sums returns the revenue by customer.
func (s *shop) sums() (sums map[string]int64) {
	eventually(s.t, "a scan of the revenue", func() bool {
		sums = map[string]int64{}
		for sum, err := range s.cl.Counter("revenue").Scan(s.t.Context(), nil) {
			if err != nil {
				return false
			}
			sums[string(sum.Key)] = sum.Sum
		}
		return true
	})
	return sums
}

func (s *shop) revenue() (cents int64) {
	for _, sum := range s.sums() {
		cents += sum
	}
	return cents
}

// awaitBilling waits until the revenue is at least that of the first n orders, for as long as it grows.
func (s *shop) awaitBilling(n int) {
	want := int64(0)
	for order := range n {
		want += centsOf(order)
	}
	for billed := int64(0); billed < want; {
		s.await("more orders are billed", func() bool {
			before := billed
			billed = s.revenue()
			return billed > before
		})
	}
}

// awaitBacklog waits until the queue and the group have processed all orders, for as long as they make progress.
func (s *shop) awaitBacklog() {
	for left := ^uint64(0); left > 0; {
		s.await("the backlog shrinks", func() bool {
			q, err := s.cl.Queue("orders", "billing").Describe(s.t.Context())
			g, groupErr := s.cl.Group("orders", "invoicing").Describe(s.t.Context())
			if err != nil || groupErr != nil || q.Depth+g.Lag.Records >= left {
				return false
			}
			left = q.Depth + g.Lag.Records
			return true
		})
	}
}

func (s *shop) values(cache string) map[string]string {
	values := map[string]string{}
	for item, err := range s.cl.Cache(cache).Scan(s.t.Context(), nil) {
		s.must(err)
		values[string(item.Key)] = string(item.Value)
	}
	return values
}

// eachRecord calls f with all records of a topic, and fails unless there is one for each order.
func (s *shop) eachRecord(topic string, order func(*record.Record) []byte) {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	reader, err := s.cl.Read(ctx, topic, client.FromStart())
	s.must(err)
	counts := map[string]int{}
	for rec, err := range reader.All() {
		s.must(err)
		counts[string(order(&rec))]++
	}
	for i := range s.placed {
		if n := counts[strconv.Itoa(i)]; n != 1 {
			s.t.Fatalf("order %d has %d records in topic %s, want 1", i, n, topic)
		}
	}
}

// checkBooks compares all topics with what the orders add up to.
func (s *shop) checkBooks() {
	revenue, counts, cents := map[string]int64{}, map[string]int{}, int64(0)
	for order := range s.placed {
		revenue[string(customerOf(order))] += centsOf(order)
		cents += centsOf(order)
		if counts[string(customerOf(order))]++; order%stockEvery == 0 {
			counts[string(productOf(order))]++
		}
	}
	if got := s.sums(); !maps.Equal(got, revenue) {
		s.t.Errorf("revenue by customer is %v, want %v", got, revenue)
	}
	if got := s.values("totals"); !maps.EqualFunc(got, counts, func(v string, n int) bool { return v == strconv.Itoa(n) }) {
		s.t.Errorf("orders by customer and product are %v, want %v", got, counts)
	}
	statuses := s.values("status")
	s.eachRecord("orders", func(r *record.Record) []byte { return r.Value })
	s.eachRecord("invoices", func(r *record.Record) []byte { return r.Value })
	s.eachRecord("events", func(r *record.Record) []byte {
		if got := statuses[string(r.Key)]; got != string(r.Value) {
			s.t.Fatalf("order %s has the event of run %s, but the status of run %q", r.Key, r.Value, got)
		}
		return r.Key
	})
	q, err := s.cl.Queue("orders", "billing").Describe(s.t.Context())
	s.must(err)
	s.t.Logf("%d orders, %d cents, in a queue of %d shards", s.placed, cents, len(q.Brokers))
}
