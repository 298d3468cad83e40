//go:build ci

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/keyhistory"
	"github.com/quirelog/quire/status"
)

// cacheTopic and counterTopic are the topics of a keyWorkload. requestInterval is the time between one client's
// requests.
const (
	cacheTopic      = "cache"
	counterTopic    = "counter"
	requestInterval = 4 * time.Millisecond
)

// keyWorkload runs clients that read and write a few keys of a cache and a counter, and records their history.
type keyWorkload struct {
	t       testing.TB
	began   time.Time
	stopped context.CancelFunc
	over    sync.WaitGroup

	mu       sync.Mutex
	history  map[string][]keyhistory.Operation // by topic
	writes   map[string]int                    // successful writes by topic
	failures map[status.Code]int
	more     chan struct{} // closed and replaced after each successful write
}

// startKeyWorkload creates both topics, led by primary, and starts one client per topic on each node.
func (c *cluster) startKeyWorkload(primary *machine) *keyWorkload {
	c.t.Helper()
	for _, typ := range []string{cacheTopic, counterTopic} {
		// Use small segments, so that they roll during the test.
		c.createWith(typ, primary, client.TopicConfig{Type: typ, Settings: map[string]string{"segment-bytes": "65536"}})
	}
	ctx, stop := context.WithCancel(c.t.Context())
	a := &keyWorkload{
		t: c.t, began: time.Now(), stopped: stop, history: map[string][]keyhistory.Operation{}, writes: map[string]int{},
		failures: map[status.Code]int{}, more: make(chan struct{}),
	}
	for i, m := range c.nodes {
		for _, topic := range []string{cacheTopic, counterTopic} {
			k := &keyhistory.Client{Name: m.name, Began: a.began, Rand: rand.New(rand.NewPCG(uint64(i), uint64(len(topic))))}
			if topic == cacheTopic {
				k.Cache = c.dial(m).Cache(topic)
			} else {
				k.Counter = c.dial(m).Counter(topic)
			}
			a.over.Go(func() { a.run(ctx, topic, k) })
		}
	}
	c.t.Cleanup(func() {
		stop()
		a.over.Wait()
	})
	return a
}

// run sends one client's requests until ctx is done.
func (a *keyWorkload) run(ctx context.Context, topic string, k *keyhistory.Client) {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		request, cancel := context.WithTimeout(a.t.Context(), waitTimeout)
		op, err := k.Do(request, fmt.Sprint("k", k.Rand.IntN(3)))
		cancel()
		a.record(topic, op, err)
	}
}

// record adds an operation to the history of its topic.
func (a *keyWorkload) record(topic string, op keyhistory.Operation, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		code := status.CodeOf(err)
		a.failures[code]++
		if code == status.DataCorrupt || code == status.Internal {
			a.t.Errorf("%+v: %v", op, err)
		}
	}
	a.history[topic] = append(a.history[topic], op)
	if op.Writes() && op.Outcome == keyhistory.Succeeded {
		a.writes[topic]++
		close(a.more)
		a.more = make(chan struct{})
	}
}

// awaitProgress waits for 60 more successful writes to each topic.
func (a *keyWorkload) awaitProgress() {
	a.t.Helper()
	const some = 60
	timeout := time.After(waitTimeout)
	a.mu.Lock()
	defer a.mu.Unlock()
	cache, counter := a.writes[cacheTopic]+some, a.writes[counterTopic]+some
	for a.writes[cacheTopic] < cache || a.writes[counterTopic] < counter {
		more := a.more
		a.mu.Unlock()
		select {
		case <-more:
			a.mu.Lock()
		case <-timeout:
			a.mu.Lock()
			a.t.Fatalf("writes stalled: %v, failures: %v", a.writes, a.failures)
		}
	}
}

// end stops the clients and checks that the history is linearizable.
func (a *keyWorkload) end() {
	a.t.Helper()
	a.stopped()
	a.over.Wait()
	a.t.Logf("%v writes of %d and %d requests, failed: %v",
		a.writes, len(a.history[cacheTopic]), len(a.history[counterTopic]), a.failures)
	for topic, all := range a.history {
		if err := keyhistory.Check(all); err != nil {
			a.t.Errorf("%s: %v", topic, err)
		}
	}
}
