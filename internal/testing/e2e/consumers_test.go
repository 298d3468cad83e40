//go:build ci

package e2e

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/client"
)

// sharedTopic is the topic that groups and queues consume. writeEvery is the interval between the writes of
// each node's producer.
const (
	sharedTopic = "shared"
	writeEvery  = 4 * time.Millisecond
)

// delivery is one delivery of a record to a consumer, and the consumer's response to it. Times are relative to
// the start of the workload.
type delivery struct {
	// term uniquely identifies the coordinator's tenure.
	term    string
	attempt int
	// from and to are the start and end of the claim request. lease is the requested lease duration.
	from, to, lease time.Duration
	// verdict is the ack or nack, if any, and outcome is whether the broker accepted it. sentAt and repliedAt
	// are the start and end of that request.
	verdict           verdict
	outcome           outcome
	sentAt, repliedAt time.Duration
}

type verdict uint8

const (
	silent verdict = iota
	acked
	nacked
)

// consumers is a set of queue workers on all nodes. They ack most records, nack some and let some leases
// expire. They record every delivery.
type consumers struct {
	*progress
	order   string
	stopped context.CancelFunc
	over    sync.WaitGroup
	// ackAll makes the workers acknowledge every record.
	ackAll atomic.Bool

	deliveries map[string][]*delivery   // by record
	terms      map[string]time.Duration // when each term was first seen
}

// startSharedTopic creates sharedTopic, led by primary, and starts a producer at each node.
func (c *cluster) startSharedTopic(primary *machine) (loads []*load) {
	c.t.Helper()
	cfg := client.TopicConfig{Settings: map[string]string{"segment-bytes": "65536"}}
	if _, err := c.dial(primary).Admin().CreateTopic(c.t.Context(), sharedTopic, cfg); err != nil {
		c.t.Fatal(err)
	}
	for _, m := range c.nodes {
		loads = append(loads, trickle(c.t, c.dial(m), sharedTopic, m.name+"-", time.NewTicker(writeEvery).C))
	}
	return loads
}

// consume starts two workers per node on a queue with the given coordinator. order is "key" or "none".
func (c *cluster) consume(coordinator *machine, order string) *consumers {
	c.t.Helper()
	w := &consumers{progress: c.progress(coordinator), order: order, deliveries: map[string][]*delivery{}, terms: map[string]time.Duration{}}
	// Redeliver records without limit instead of dead-lettering them.
	forever := map[string]string{"max-attempts": "0", "order": order}
	if _, err := c.dial(coordinator).Queue(sharedTopic, "q").Alter(c.t.Context(), forever); err != nil {
		c.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(c.t.Context())
	w.stopped = stop
	for i, m := range c.nodes {
		for _, most := range []int{1, 30} {
			one := consumer{w, c.dial(m).Queue(sharedTopic, "q"), most, rand.New(rand.NewPCG(uint64(i), uint64(most)))}
			w.over.Go(func() { one.run(ctx) })
		}
	}
	c.t.Cleanup(func() {
		stop()
		w.over.Wait()
	})
	return w
}

// consumer is one queue worker. It claims up to most records at a time.
type consumer struct {
	*consumers
	queue *client.Queue
	most  int
	rand  *rand.Rand
}

func (w *consumer) run(ctx context.Context) {
	for ctx.Err() == nil {
		l := delivery{from: time.Since(w.began), lease: time.Second + time.Duration(w.rand.IntN(1000))*time.Millisecond}
		ask, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
		jobs, err := w.queue.Claim(ask, w.most, client.ClaimLease(l.lease), client.ClaimMaxWait(100*time.Millisecond))
		l.to = time.Since(w.began)
		w.failed("claim", err)
		says := map[verdict]map[string]*delivery{silent: {}, acked: {}, nacked: {}}
		for i := range jobs {
			v := acked
			if draw := w.rand.IntN(60); draw < 6 && !w.ackAll.Load() {
				v = []verdict{silent, nacked}[min(draw, 1)]
			}
			says[v][jobs[i].Receipt] = w.note(&jobs[i], l)
		}
		w.settle(ask, nacked, says[nacked])
		w.settle(ask, acked, says[acked])
		cancel()
	}
}

// note records the delivery of a claimed record.
func (w *consumers) note(j *client.Job, l delivery) *delivery {
	seal, err := base64.RawURLEncoding.DecodeString(j.Receipt[1:])
	if err != nil || len(seal) < 8 {
		w.t.Errorf("receipt %q: %v", j.Receipt, err)
		return &l
	}
	l.term, l.attempt = fmt.Sprintf("%x", seal[:8]), j.Attempt
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.terms[l.term] == 0 {
		w.terms[l.term] = l.to
	}
	record := fmt.Sprintf("%s/%s", j.Key, j.Value)
	w.deliveries[record] = append(w.deliveries[record], &l)
	return &l
}

// settle acks or nacks the given deliveries and records the outcome.
func (w *consumer) settle(ctx context.Context, v verdict, loans map[string]*delivery) {
	if len(loans) == 0 {
		return
	}
	var receipts []string
	said := time.Since(w.began)
	w.mu.Lock()
	for receipt, l := range loans {
		receipts = append(receipts, receipt)
		l.verdict, l.outcome, l.sentAt = v, unknown, said
	}
	w.mu.Unlock()
	err := error(nil)
	if v == acked {
		err = w.queue.Ack(ctx, receipts...)
	} else {
		err = w.queue.Nack(ctx, time.Duration(w.rand.IntN(100))*time.Millisecond, receipts...)
	}
	heard := time.Since(w.began)
	var refused *client.RefusedError
	if err != nil && !errors.As(err, &refused) {
		w.failed("verdict", err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	settled := 0
	for receipt, l := range loans {
		if l.repliedAt = heard; refused != nil && slices.Contains(refused.Receipts, receipt) {
			l.outcome = no
			continue
		}
		l.outcome = yes
		settled++
	}
	w.count(settled)
}

// during injects a fault and waits for the consumers to make progress. If the coordinator changed, it logs the
// failover time.
func (w *consumers) during(fault func()) {
	w.t.Helper()
	began := time.Since(w.began)
	fault()
	w.awaitProgress()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, at := range w.terms {
		if at > began {
			w.t.Logf("the next coordinator hands out records after %v", (at - began).Round(time.Millisecond))
		}
	}
}

// end drains the queue, stops the workers and checks the recorded deliveries.
func (w *consumers) end(cl *client.Client) {
	w.t.Helper()
	for _, l := range w.loads {
		l.end()
	}
	w.ackAll.Store(true)
	var info client.QueueDescription
	began := time.Now()
	eventually(w.t, "an empty queue", func() (done bool) {
		var err error
		info, err = cl.Queue(sharedTopic, "q").Describe(w.t.Context())
		if time.Since(began) > waitTimeout/2 {
			w.t.Fatalf("queue did not drain: %+v, %v", info, err)
		}
		return err == nil && info.Depth == 0
	})
	w.stopped()
	w.over.Wait()
	w.t.Logf("%d records settled under %d coordinators, failed: %v", w.done, len(w.terms), w.failures)
	for _, l := range w.loads {
		for key, sent := range l.sent {
			var before []*delivery
			for n, o := range sent {
				record := fmt.Sprintf("%s/%d", key, n)
				loans := w.deliveries[record]
				if loans == nil {
					if o == yes {
						w.t.Errorf("%s was never delivered", record)
					}
					continue
				}
				if w.order == "key" && before != nil && !follows(before, loans) {
					w.t.Errorf("%s was delivered before its predecessor was acknowledged%s\n%s", record, history(before), history(loans))
				}
				before = loans
			}
		}
	}
	wrong := 0
	for record, loans := range w.deliveries {
		if err := w.checkDeliveries(loans); err != nil {
			if wrong++; wrong > 5 {
				w.t.Fatal("further errors omitted")
			}
			w.t.Errorf("%s: %v%s", record, err, history(loans))
		}
	}
}

// follows reports whether every delivery of a record happened after an ack was sent for the previous record. A
// rejected ack counts too, because a coordinator may have applied it and died before responding.
func follows(before, loans []*delivery) bool {
	for _, b := range loans {
		if !slices.ContainsFunc(before, func(a *delivery) bool { return a.verdict == acked && a.sentAt < b.to }) {
			return false
		}
	}
	return true
}

func history(loans []*delivery) (text string) {
	for _, l := range loans {
		text += fmt.Sprintf("\n%+v", *l)
	}
	return text
}

// checkDeliveries returns an error if a record was redelivered after its ack or during a lease, or if its
// attempt numbers did not increase.
func (w *consumers) checkDeliveries(loans []*delivery) error {
	for _, a := range loans {
		for _, b := range loans {
			if a == b {
				continue
			}
			same := a.term == b.term
			settled := a.outcome == yes
			later := settled && b.from > a.repliedAt
			switch {
			case a.verdict == acked && settled && (later || same && b.attempt > a.attempt):
				return fmt.Errorf("attempt %d was delivered after attempt %d was acknowledged", b.attempt, a.attempt)
			case later && b.attempt <= a.attempt, same && b.from > a.to && b.attempt <= a.attempt, same && b.attempt == a.attempt:
				return fmt.Errorf("attempt %d came after attempt %d", b.attempt, a.attempt)
			case same && b.attempt > a.attempt && b.to < a.from+a.lease && (a.verdict != nacked || b.to < a.sentAt):
				return fmt.Errorf("attempt %d was delivered while attempt %d was still leased", b.attempt, a.attempt)
			}
		}
	}
	return nil
}
