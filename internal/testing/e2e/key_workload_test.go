//go:build ci

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/quirelog/quire/client"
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
	history  map[string][]porcupine.Operation // by topic
	writes   map[string]int                   // successful writes by topic
	failures map[status.Code]int
	more     chan struct{} // closed and replaced after each successful write
}

// startKeyWorkload creates both topics, led by primary, and starts one client per topic on each node.
func (c *cluster) startKeyWorkload(primary *machine) *keyWorkload {
	c.t.Helper()
	cl := c.dial(primary)
	for _, typ := range []string{cacheTopic, counterTopic} {
		// Use small segments, so that they roll during the test.
		cfg := client.TopicConfig{Type: typ, Settings: map[string]string{"segment-bytes": "65536"}}
		if _, err := cl.Admin().CreateTopic(c.t.Context(), typ, cfg); err != nil {
			c.t.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(c.t.Context())
	a := &keyWorkload{
		t: c.t, began: time.Now(), stopped: stop, history: map[string][]porcupine.Operation{}, writes: map[string]int{},
		failures: map[status.Code]int{}, more: make(chan struct{}),
	}
	for i, m := range c.nodes {
		for _, topic := range []string{cacheTopic, counterTopic} {
			k := &keyClient{
				keyWorkload: a, name: fmt.Sprint(m.name, "-"), topic: topic, versions: map[string]string{},
				rand: rand.New(rand.NewPCG(uint64(i), uint64(len(topic)))),
			}
			own := c.dial(m)
			k.cache, k.counter = own.Cache(topic), own.Counter(topic)
			a.over.Go(func() { k.run(ctx) })
		}
	}
	c.t.Cleanup(func() {
		stop()
		a.over.Wait()
	})
	return a
}

// keyClient sends sequential requests to one of the topics.
type keyClient struct {
	*keyWorkload
	name, topic string
	cache       *client.Cache
	counter     *client.Counter
	rand        *rand.Rand
	asked       int
	versions    map[string]string // last version read, by key
}

func (k *keyClient) run(ctx context.Context) {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		q := k.nextRequest()
		from := time.Since(k.began)
		ask, cancel := context.WithTimeout(k.t.Context(), waitTimeout)
		a, err := k.send(ask, &q)
		cancel()
		k.note(&q, from, &a, err)
	}
}

// nextRequest generates a random request.
func (k *keyClient) nextRequest() keyRequest {
	k.asked++
	q := keyRequest{key: fmt.Sprint("k", k.rand.IntN(3))}
	draw := k.rand.IntN(10)
	if k.topic == counterTopic {
		if q.verb = sum; draw < 5 {
			q.verb, q.delta = add, k.rand.Int64N(7)-2
		}
		return q
	}
	if draw < 5 {
		return q // a get
	}
	q.verb, q.value = put, fmt.Sprint(k.name, k.asked)
	switch draw {
	case 5:
		q.verb, q.value = remove, ""
	case 6:
		q.absent = true
	case 7:
		q.version = k.versions[q.key]
	}
	return q
}

func (k *keyClient) send(ctx context.Context, q *keyRequest) (a reply, err error) {
	var opts []client.WriteOption
	if q.absent {
		opts = append(opts, client.IfAbsent())
	}
	if q.version != "" {
		opts = append(opts, client.IfVersion(q.version))
	}
	switch q.verb {
	case get:
		item, _, err := k.cache.Get(ctx, []byte(q.key))
		k.versions[q.key] = item.Version
		return reply{value: string(item.Value), version: item.Version}, err
	case put:
		a.version, err = k.cache.Put(ctx, []byte(q.key), []byte(q.value), opts...)
	case remove:
		err = k.cache.Delete(ctx, []byte(q.key), opts...)
	case add:
		a.sum, err = k.counter.Add(ctx, []byte(q.key), q.delta)
	case sum:
		a.sum, err = k.counter.Get(ctx, []byte(q.key))
	}
	return a, err
}

// note adds an operation to the history, unless it failed in a way that reveals nothing about the key.
func (k *keyClient) note(q *keyRequest, from time.Duration, a *reply, err error) {
	to := time.Since(k.began)
	k.mu.Lock()
	defer k.mu.Unlock()
	reads := q.verb == get || q.verb == sum
	a.outcome = yes
	if err != nil {
		code := status.CodeOf(err)
		k.failures[code]++
		if code == status.DataCorrupt || code == status.Internal {
			k.t.Errorf("%+v: %v", *q, err)
		}
		switch {
		case reads:
			return
		case code == status.ConditionFailed:
			a.outcome = no
		case status.Lookup(code).Outcome == status.MaybeApplied:
			a.outcome = unknown
		default:
			return
		}
	}
	k.history[k.topic] = append(k.history[k.topic], newOperation(*q, from, *a, to))
	if !reads && a.outcome == yes {
		k.writes[k.topic]++
		close(k.more)
		k.more = make(chan struct{})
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
	a.t.Logf("%v writes of %d and %d questions, failed: %v",
		a.writes, len(a.history[cacheTopic]), len(a.history[counterTopic]), a.failures)
	for topic, all := range a.history {
		if err := linearizable(all); err != nil {
			a.t.Errorf("%s: %v", topic, err)
		}
	}
}
