//go:build ci

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// outcome is the result of a write as seen by the client.
type outcome uint8

const (
	pending outcome = iota
	yes
	no
	unknown
)

// load is a producer workload. It writes records with per-key sequence numbers and tracks their outcomes.
type load struct {
	t        testing.TB
	topic    string
	name     string
	producer *client.Producer
	stopped  context.CancelFunc
	over     chan struct{}
	// pace must deliver one value for each record to be sent.
	pace <-chan time.Time

	mu sync.Mutex
	// sent holds the outcomes by key and sequence number.
	sent   map[string][]outcome
	counts [4]int
	errs   []error
	more   chan struct{} // closed and replaced after each outcome
}

// keys is the number of keys in a load. window is its maximum number of records in flight.
const (
	keys   = 16
	window = 64
)

// write starts an unthrottled load whose keys have name as their prefix.
func write(t *testing.T, cl *client.Client, topic, name string) *load {
	atOnce := make(chan time.Time)
	close(atOnce)
	return trickle(t, cl, topic, name, atOnce)
}

// trickle is like write, but sends one record per value received from pace.
func trickle(t testing.TB, cl *client.Client, topic, name string, pace <-chan time.Time) *load {
	ctx, stop := context.WithCancel(t.Context())
	l := &load{
		t: t, topic: topic, name: name, producer: cl.NewProducer(topic), stopped: stop, over: make(chan struct{}),
		pace: pace, sent: map[string][]outcome{}, more: make(chan struct{}),
	}
	go l.run(ctx)
	return l
}

func (l *load) run(ctx context.Context) {
	defer close(l.over)
	room := make(chan struct{}, window)
	for i := 0; ; i++ {
		select {
		case <-l.pace:
		case <-ctx.Done():
			return
		}
		select {
		case room <- struct{}{}:
		case <-ctx.Done():
			return
		}
		key := fmt.Sprint(l.name, i%keys)
		l.mu.Lock()
		n := len(l.sent[key])
		l.sent[key] = append(l.sent[key], pending)
		l.mu.Unlock()
		rec := record.Record{Key: []byte(key), Value: []byte(strconv.Itoa(n))}
		err := l.producer.Send(l.t.Context(), rec, func(err error) {
			l.settle(key, n, err)
			<-room
		})
		if err != nil {
			l.settle(key, n, err)
			<-room
		}
	}
}

func (l *load) settle(key string, n int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := yes
	if err != nil {
		if l.errs = append(l.errs, err); status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied {
			o = unknown
		} else {
			o = no
		}
	}
	l.sent[key][n] = o
	l.counts[o]++
	close(l.more)
	l.more = make(chan struct{})
}

// awaitProgress waits until a few hundred more records are acknowledged.
func (l *load) awaitProgress() {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), waitTimeout)
	defer cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	for want := l.counts[yes] + 5*window; l.counts[yes] < want; {
		more := l.more
		l.mu.Unlock()
		select {
		case <-more:
		case <-ctx.Done():
			l.mu.Lock()
			l.t.Fatalf("producer stalled: %d records acknowledged, %d failed: %v", l.counts[yes], len(l.errs), l.errs)
		}
		l.mu.Lock()
	}
}

// end stops the load and fails the test if any record was not acknowledged.
func (l *load) end() {
	l.t.Helper()
	l.finish()
	if len(l.errs) > 0 {
		l.t.Errorf("%d records of %d were not acknowledged, first: %v", len(l.errs), l.counts[yes]+len(l.errs), l.errs[0])
	}
}

// finish stops the load and tolerates failed writes.
func (l *load) finish() {
	l.t.Helper()
	l.stopped()
	<-l.over
	ctx, cancel := context.WithTimeout(l.t.Context(), waitTimeout)
	defer cancel()
	if err := l.producer.Close(ctx); err != nil {
		l.t.Logf("the producer ended with %v", err)
	}
}

// check reads the topic through each client. Every acknowledged record must appear exactly once and in key
// order, and no rejected record may appear.
func (l *load) check(clients ...*client.Client) {
	l.t.Helper()
	for i, cl := range clients {
		if err := l.compare(cl); err != nil {
			l.t.Errorf("reader %d: %v", i, err)
		}
	}
}

func (l *load) compare(cl *client.Client) error {
	ctx, cancel := context.WithTimeout(l.t.Context(), waitTimeout)
	defer cancel()
	reading, err := cl.Read(ctx, l.topic, client.FromStart())
	if err != nil {
		return err
	}
	next := map[string]int{} // next expected sequence number per key
	for rec, err := range reading.All() {
		if err != nil {
			return err
		}
		key := string(rec.Key)
		if l.sent[key] == nil {
			continue // written by another load
		}
		n, err := strconv.Atoi(string(rec.Value))
		if err != nil || n >= len(l.sent[key]) {
			return fmt.Errorf("key %s has %q, which was never sent", key, rec.Value)
		}
		if n < next[key] {
			return fmt.Errorf("key %s has record %d after %d", key, n, next[key]-1)
		}
		if err := l.skipped(key, next[key], n); err != nil {
			return err
		}
		if l.sent[key][n] == no {
			return fmt.Errorf("key %s has record %d, which was rejected", key, n)
		}
		next[key] = n + 1
	}
	for key, sent := range l.sent {
		if err := l.skipped(key, next[key], len(sent)); err != nil {
			return err
		}
	}
	return nil
}

// skipped returns an error if any record of key in [from, to) was acknowledged.
func (l *load) skipped(key string, from, to int) error {
	var lost []string
	for n := from; n < to; n++ {
		if l.sent[key][n] == yes {
			lost = append(lost, strconv.Itoa(n))
		}
	}
	if lost == nil {
		return nil
	}
	return fmt.Errorf("key %s lost %d acknowledged records of %d: %s", key, len(lost), len(l.sent[key]), strings.Join(lost[:min(9, len(lost))], " "))
}
