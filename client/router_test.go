package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// routedCluster is a fake cluster whose nodes are named by one letter. Each responds to every request, after it has sent a route
// to the current leader.
type routedCluster struct {
	t *testing.T

	mu     sync.Mutex
	leader string
	cuts   []uint64 // the range boundaries of every topic
	// leadsTo replaces the node that an address reaches. An empty name drops the dial's packets.
	leadsTo map[string]string
	// mute nodes do not respond. The others respond after their delay, with their error if they have one.
	mute     map[string]bool
	delay    map[string]time.Duration
	reject   map[string]status.Code
	inDoubt  map[string]bool
	dials    map[string]int
	open     map[string]int
	requests []string // the node that received each request
	closes   []string // the nodes that were told to release a producer
}

func newRoutedCluster(t *testing.T, leader string) *routedCluster {
	return &routedCluster{
		t: t, leader: leader, leadsTo: map[string]string{}, mute: map[string]bool{}, delay: map[string]time.Duration{},
		reject: map[string]status.Code{}, inDoubt: map[string]bool{}, dials: map[string]int{}, open: map[string]int{},
	}
}

// with calls f, which may read and change the cluster, once the client is idle.
func (rc *routedCluster) with(f func()) {
	synctest.Wait()
	rc.mu.Lock()
	defer rc.mu.Unlock()
	f()
}

// client returns a client whose main connection leads to node a.
func (rc *routedCluster) client(opts ...Option) *Client {
	c, err := Dial(rc.t.Context(), "a:1", append(opts, WithDialer(rc.dial))...)
	if err != nil {
		rc.t.Fatal(err)
	}
	rc.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (rc *routedCluster) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	rc.mu.Lock()
	node := strings.TrimSuffix(addr, ":1")
	rc.dials[node]++
	if other, ok := rc.leadsTo[node]; ok {
		node = other
	}
	rc.mu.Unlock()
	if node == "" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	go rc.serve(node, far)
	return near, nil
}

func (rc *routedCluster) serve(node string, nc net.Conn) {
	count := func(by int) {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		rc.open[node] += by
	}
	count(1)
	defer count(-1)
	r := wire.NewReader(nc, wire.MaxFrame)
	for err := r.ReadPreface(); err == nil; {
		var f wire.Frame
		if f, err = r.Next(); err == nil {
			if out, delay := rc.respond(node, f); len(out) > 0 {
				time.AfterFunc(delay, func() { _, _ = nc.Write(out) })
			}
		}
	}
}

func (rc *routedCluster) respond(node string, f wire.Frame) (out []byte, delay time.Duration) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	add := func(t wire.Type, id uint64, m wire.Message) { out, _ = wire.AppendFrame(out, t, id, m, 0) }
	request, response := wire.New(f.Type), wire.New(f.Type+1)
	if err := f.Unmarshal(request); err != nil {
		rc.t.Error(err)
	}
	switch m := request.(type) {
	case *quirev1.HelloRequest:
		id, cluster, _ := strings.Cut(node, "@")
		hello := &quirev1.HelloResponse{Version: wire.Version, Pings: true, Brokers: &quirev1.Brokers{Cluster: "c" + cluster}}
		if response = hello; m.Routes {
			hello.Node = id
		}
	case *quirev1.ProduceRequest:
		response = &quirev1.ProduceResponse{Cuts: rc.cuts}
	case *quirev1.CloseProducerRequest:
		if response = (&quirev1.CloseProducerResponse{InDoubt: rc.inDoubt[node]}); !m.CheckOnly {
			rc.closes = append(rc.closes, node)
		}
	}
	s, routed := wire.SubjectOf(request)
	if routed {
		rc.requests, delay = append(rc.requests, node), rc.delay[node]
		add(wire.TypeRoute, 0, &quirev1.Route{
			Kind: s.Kind, Topic: s.Topic, Name: s.Name, Nodes: []*quirev1.RouteNode{{Id: rc.leader, Address: rc.leader + ":1"}}, Owners: []uint32{0},
		})
	}
	switch {
	case rc.mute[node]:
		return nil, 0
	case routed && rc.reject[node] != "":
		add(wire.TypeError, f.ID, &quirev1.Error{Code: string(rc.reject[node])})
	case response != nil:
		add(f.Type+1, f.ID, response)
	}
	return out, delay
}

// path calls request n times, and returns the nodes that have received a request since the previous call.
func (rc *routedCluster) path(n int, request func() error) (nodes string) {
	rc.t.Helper()
	for range n {
		if err := request(); err != nil {
			rc.t.Fatal(err)
		}
		synctest.Wait()
	}
	rc.with(func() { nodes, rc.requests = strings.Join(rc.requests, ""), nil })
	return nodes
}

func putsOf(t *testing.T, c *Client) func() error {
	return func() error { _, err := c.Cache("t").Put(t.Context(), []byte("k"), nil); return err }
}

func TestRequestsFollowTheirNode(t *testing.T) {
	k := []byte("k")
	for name, request := range map[string]func(context.Context, *Client) error{
		"append": func(ctx context.Context, c *Client) error { _, err := c.Produce(ctx, "t", rec("1")); return err },
		"put":    func(ctx context.Context, c *Client) error { _, err := c.Cache("t").Put(ctx, k, nil); return err },
		"get":    func(ctx context.Context, c *Client) error { _, _, err := c.Cache("t").Get(ctx, k); return err },
		"claim":  func(ctx context.Context, c *Client) error { _, err := c.Queue("t", "q").Claim(ctx, 1); return err },
		"ack":    func(ctx context.Context, c *Client) error { return c.Queue("t", "q").Ack(ctx, "receipt") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rc := newRoutedCluster(t, "b")
				c := rc.client()
				send := func() error { return request(t.Context(), c) }
				want(t, rc.path(1, send), "a")
				rc.with(func() { want(t, rc.dials["b"], 0) })
				want(t, rc.path(3, send), "abb")
				rc.with(func() { rc.leader = "c" })
				want(t, rc.path(3, send), "bac")
				rc.with(func() { rc.leader = "a" })
				want(t, rc.path(2, send), "ca")
				rc.with(func() { want(t, rc.dials, map[string]int{"a": 1, "b": 1, "c": 1}) })
			})
		})
	}
}

func TestRoutingCanBeTurnedOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rc := newRoutedCluster(t, "b")
		want(t, rc.path(4, putsOf(t, rc.client(WithoutRouting()))), "aaaa")
	})
	for url, off := range map[string]bool{"quire://a:1?routing=off": true, "quire://a:1?routing=on": false} {
		cfg, err := newConfig(url, nil)
		want(t, err, nil)
		want(t, cfg.noRouting, off)
	}
	_, err := newConfig("quire://a:1?routing=no", nil)
	wantCode(t, err, status.InvalidArgument)
}

func TestUselessRouteCostsNoTime(t *testing.T) {
	for name, reached := range map[string]string{"unreachable": "", "other node": "c", "other cluster": "b@other"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rc := newRoutedCluster(t, "b")
				rc.leadsTo["b"] = reached
				put := putsOf(t, rc.client())
				for range 300 {
					began := time.Now()
					want(t, rc.path(1, put), "a")
					want(t, time.Since(began), 0)
					virtual.Sleep(time.Second)
				}
				rc.with(func() {
					if delete(rc.leadsTo, "b"); rc.dials["b"] > 12 {
						t.Errorf("%d dials in five minutes", rc.dials["b"])
					}
				})
				virtual.Sleep(maxRoutePause + DefaultDialTimeout)
				want(t, rc.path(2, put), "ab")
			})
		})
	}
}

func TestFailingRouteFallsBackToMainConnection(t *testing.T) {
	for name, fault := range map[string]func(*routedCluster){
		"silent":      func(rc *routedCluster) { rc.mute["b"] = true },
		"unavailable": func(rc *routedCluster) { rc.reject["b"] = status.Unavailable },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rc := newRoutedCluster(t, "b")
				put := putsOf(t, rc.client())
				want(t, rc.path(3, put), "aab")
				rc.with(func() { fault(rc) })
				began := time.Now()
				want(t, rc.path(2, put), "baa")
				if took := time.Since(began); took > 3*time.Second {
					t.Errorf("the requests took %v", took)
				}
			})
		})
	}
}

// Closing the route would turn a pause of its broker into an unknown outcome.
func TestSilentRouteWaitsForCallThatCannotBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rc := newRoutedCluster(t, "b")
		c := rc.client()
		put := putsOf(t, c)
		want(t, rc.path(3, put), "aab")
		rc.with(func() { rc.delay["b"] = 4 * time.Second })
		appended := background(func() error { _, err := c.Produce(t.Context(), "t", rec("1")); return err })
		rc.with(func() { rc.mute["b"] = true })
		virtual.Sleep(3 * time.Second)
		want(t, rc.path(1, put), "ba")
		want(t, <-appended, nil)
	})
}

func TestIdleRouteIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rc := newRoutedCluster(t, "b")
		put := putsOf(t, rc.client())
		want(t, rc.path(3, put), "aab")
		virtual.Sleep(2*routeIdleTimeout + time.Second)
		rc.with(func() { want(t, rc.open, map[string]int{"a": 1, "b": 0}) })
		want(t, rc.path(2, put), "ab")
	})
}

func TestRoutesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rc := newRoutedCluster(t, "")
		put := putsOf(t, rc.client())
		for i := range 2 * maxRoutes {
			rc.with(func() { rc.leader = fmt.Sprint("n", i) })
			rc.path(3, put)
		}
		rc.with(func() { want(t, len(rc.open), 1+maxRoutes) })
	})
}

func TestRequestAfterTopicChangeUsesMainConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rc := newRoutedCluster(t, "b")
		c := rc.client()
		want(t, rc.path(3, putsOf(t, c)), "aab")
		want(t, c.Admin().DeleteTopic(t.Context(), "t"), nil)
		want(t, rc.path(2, putsOf(t, c)), "ab")
	})
}

func TestProducerDoesNotOvertakeItselfOnNewRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rc := newRoutedCluster(t, "b")
		p := rc.client().NewProducer("t")
		send := func() error { return p.Send(t.Context(), rec("1"), nil) }
		want(t, rc.path(1, send), "a")
		rc.with(func() { rc.delay["a"] = 100 * time.Millisecond })
		want(t, rc.path(2, send), "a") // the route is open, but the batch before is still in flight
		virtual.Sleep(100 * time.Millisecond)
		want(t, rc.path(1, send), "bb")
	})
}

func TestProducerStateIsKeptIfAnyBrokerIsInDoubt(t *testing.T) {
	for doubter, released := range map[string][]string{"": {"a", "b"}, "a": nil, "b": nil} {
		synctest.Test(t, func(t *testing.T) {
			rc := newRoutedCluster(t, "b")
			rc.inDoubt[doubter] = true
			c := rc.client()
			p := c.NewProducer("t")
			want(t, rc.path(3, func() error { return errors.Join(p.Send(t.Context(), rec("1"), nil), p.Flush(t.Context())) }), "aab")
			want(t, rc.path(1, putsOf(t, c)), "b")
			for _, end := range []func() error{func() error { return p.Close(t.Context()) }, c.Close} {
				want(t, end(), nil)
				rc.with(func() {
					want(t, slices.Sorted(slices.Values(rc.closes)), released)
					rc.closes = nil
				})
			}
		})
	}
}

// With a fixed number of batches in flight, each of many ranges would wait for its turn for several round trips.
func TestProducerLatencyDoesNotGrowWithRanges(t *testing.T) {
	for _, ranges := range []uint64{1, 8, 32} {
		synctest.Test(t, func(t *testing.T) {
			const commit = 40 * time.Millisecond
			rc := newRoutedCluster(t, "a")
			rc.delay["a"] = commit
			for i := range ranges - 1 {
				rc.cuts = append(rc.cuts, math.MaxUint64/ranges*(i+1))
			}
			p := rc.client().NewProducer("t")
			var latencies []time.Duration
			for i := range 2000 {
				began := time.Now()
				want(t, p.Send(t.Context(), record.Record{Key: fmt.Append(nil, i)}, func(error) { latencies = append(latencies, time.Since(began)) }), nil)
				virtual.Sleep(time.Millisecond)
			}
			want(t, p.Close(t.Context()), nil)
			slices.Sort(latencies)
			commits := float64(latencies[len(latencies)/2]) / float64(commit)
			if t.Logf("with %d ranges, a record takes %.1f commits", ranges, commits); commits > 2 {
				t.Fail()
			}
		})
	}
}
