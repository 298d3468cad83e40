package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// clusterOf returns a broker's advertisement of its cluster.
func clusterOf(self string, others ...string) *quirev1.Brokers {
	return &quirev1.Brokers{Cluster: "c", Self: self, Others: others}
}

// reach restricts dials to one address and records the addresses tried.
type reach struct {
	addr  string
	mu    sync.Mutex
	tried []string
}

// only makes addr the only reachable address.
func (n *network) only(addr string) *reach {
	r := &reach{addr: addr}
	n.reach.Store(r)
	return r
}

func (r *reach) try(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried = append(r.tried, addr)
	return addr == r.addr
}

func (r *reach) all() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.tried)
}

// reads starts a read in the background.
func reads(t *testing.T, c *Client) <-chan error {
	return background(func() error {
		_, err := c.Fetch(t.Context(), "orders", FromStart())
		return err
	})
}

// serveRead responds to a read.
func (p *peer) serveRead(read <-chan error) {
	p.t.Helper()
	id, _ := p.fetch()
	p.atEnd(id, 0)
	if err := <-read; err != nil {
		p.t.Fatal(err)
	}
}

// pong responds to a ping.
func (p *peer) pong() {
	p.t.Helper()
	p.send(wire.TypePingResponse, p.next(wire.TypePingRequest).ID, &quirev1.PingResponse{})
}

func TestClientFailsOverToAdvertisedBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Brokers = clusterOf("a:1", "b:2")
		c := n.client()
		read := reads(t, c)
		p := n.accept()
		p.serveRead(read)

		n.only("b:2")
		p.hangUp()
		read = reads(t, c)
		p = n.accept()
		p.serveRead(read)

		// Notify the client of a membership change.
		p.send(wire.TypeBrokers, 0, clusterOf("b:2", "d:4"))
		synctest.Wait()
		tried := n.only("d:4")
		p.hangUp()
		read = reads(t, c)
		n.accept().serveRead(read)
		if slices.Contains(tried.all(), "a:1") {
			t.Error("client dialed a removed broker")
		}
	})
}

// An advertised address may belong to an unrelated broker on the client's network.
func TestBrokerOfOtherClusterIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Brokers = clusterOf("", "127.0.0.1:4600")
		c := n.client()
		read := reads(t, c)
		p := n.accept()
		p.serveRead(read)

		n.only("127.0.0.1:4600")
		n.hello = &quirev1.HelloResponse{Version: wire.Version, Brokers: &quirev1.Brokers{Cluster: "another"}}
		p.hangUp()
		read = reads(t, c)
		n.accept().ended()
		n.only("broker:1")
		n.hello.Brokers = clusterOf("")
		n.accept().serveRead(read)
	})
}

func TestUnreachableAddressDelaysDialBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != "good:1" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return n.dial(ctx, network, addr)
		}
		c, err := Dial(t.Context(), "gone:1,gone:2,good:1", WithDialer(dial), WithLazyDial())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, cost := range []time.Duration{2 * dialStagger, 0} { // the second dial starts with the working address
			begin := time.Now()
			read := reads(t, c)
			p := n.accept()
			p.serveRead(read)
			want(t, time.Since(begin), cost)
			p.hangUp()
			virtual.Sleep(time.Second)
		}
	})
}

// An unreachable advertised address must not delay reconnecting to a seed broker that is restarting.
func TestBadAdvertisedAddressDoesNotBlockSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Brokers = clusterOf("", "nowhere:1")
		var down atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "nowhere:1" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			if down.Load() {
				return nil, errors.New("connection refused")
			}
			return n.dial(ctx, network, addr)
		}
		c := n.client(WithDialer(dial))
		read := reads(t, c)
		p := n.accept()
		p.serveRead(read)
		down.Store(true)
		p.hangUp()
		read = reads(t, c)
		begin := time.Now()
		synctest.Wait()
		down.Store(false)
		n.accept().serveRead(read)
		if took := time.Since(begin); took > 3*advertisedDialTimeout/2 {
			t.Errorf("took %v, want at most 1.5 dial timeouts", took)
		}
	})
}

func TestSilentBrokerTriggersFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		n.hello.Brokers = clusterOf("a:1", "b:2")
		c := n.client()
		begin := time.Now()
		n.refuse = func(addr string) error {
			if addr == "b:2" && time.Since(begin) < 6*time.Second {
				return errors.New("nobody can be asked about it")
			}
			return nil
		}
		read := reads(t, c)
		p := n.accept()
		p.fetch()
		p.next(wire.TypePingRequest)
		want(t, time.Since(begin), 2*time.Second)
		tried := n.only("b:2")
		p.ended()
		want(t, time.Since(begin), 6*time.Second)
		n.accept().serveRead(read)
		want(t, tried.all(), []string{"b:2"})
	})
}

func TestLongPollSurvivesWhilePingsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		c := n.client()
		poll := background(func() error {
			_, err := c.Fetch(t.Context(), "orders", FromEnd(), FetchMaxWait(time.Minute))
			return err
		})
		p := n.accept()
		id, _ := p.fetch()
		begin := time.Now()
		pings := 0
		for ; time.Since(begin) < time.Minute; pings++ {
			p.pong()
		}
		if pings < 20 || pings > 31 {
			t.Errorf("%d pings in a minute", pings)
		}
		p.atEnd(id, 0)
		if err := <-poll; err != nil {
			t.Fatal(err)
		}
		// With no request outstanding, the client sends no pings.
		virtual.Sleep(time.Hour)
		read := reads(t, c)
		p.serveRead(read)
	})
}

func TestSilentBrokerWithoutPingsIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		read := reads(t, n.client())
		p := n.accept()
		id, _ := p.fetch()
		virtual.Sleep(time.Minute)
		p.atEnd(id, 0)
		if err := <-read; err != nil {
			t.Fatal(err)
		}
	})
}

// A slow network is not a dead broker, even if sending a batch takes longer than the silence timeout.
func TestSlowUploadDoesNotTriggerFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec(string(make([]byte, 1<<20))))
			return err
		})
		p := n.accept()
		p.r = wire.NewReader(slow{p.nc}, wire.MaxFrame)
		begin := time.Now()
		id, _ := p.produce()
		if took := time.Since(begin); took < 2*disconnectAfter*tickInterval {
			t.Fatalf("took %v, want at least twice the disconnect timeout", took)
		}
		p.ack(id)
		if err := <-write; err != nil {
			t.Fatal(err)
		}
	})
}

// slow is a connection limited to 64 KiB per second.
type slow struct{ net.Conn }

func (s slow) Read(b []byte) (int, error) {
	<-time.After(time.Second)
	return s.Conn.Read(b[:min(len(b), 64<<10)])
}

func TestUnavailableBrokerTriggersFailover(t *testing.T) {
	for name, begin := range map[string]func(*testing.T, *Client) <-chan error{
		"read": reads,
		"write": func(t *testing.T, c *Client) <-chan error {
			return background(func() error {
				_, err := c.Produce(t.Context(), "orders", rec("x"))
				return err
			})
		},
		"producer": func(t *testing.T, c *Client) <-chan error {
			done := make(chan error, 1)
			p := c.NewProducer("orders")
			if err := p.Send(t.Context(), rec("x"), func(err error) { done <- err }); err != nil {
				t.Fatal(err)
			}
			return done
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t)
				n.hello.Pings = true
				n.hello.Brokers = clusterOf("a:1", "b:2")
				done := begin(t, n.client())
				p := n.accept()
				tried := n.only("b:2")
				code := status.Unavailable
				if name == "producer" {
					code = status.NoQuorum
				}
				since := time.Now()
				for f, err := p.r.Next(); err == nil; f, err = p.r.Next() {
					p.refuse(f.ID, code, "cut off")
				}
				if took := time.Since(since); took < failoverAfter || took > failoverAfter+time.Second {
					t.Errorf("failed over after %v, want about failoverAfter", took)
				}
				p = n.accept()
				f, err := p.r.Next()
				if err != nil {
					t.Fatal(err)
				}
				if f.Type == wire.TypeFetchRequest {
					p.atEnd(f.ID, 0)
				} else {
					p.ack(f.ID)
				}
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				want(t, tried.all(), []string{"b:2"})
			})
		})
	}
}

// A broker that has lost its cluster may not know the outcome of a request. Producers and idempotent calls
// retry in that case.
func TestUnknownOutcomeIsRetriedWhenSafe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		done := make(chan error, 1)
		if err := c.NewProducer("orders").Send(t.Context(), rec("x"), func(err error) { done <- err }); err != nil {
			t.Fatal(err)
		}
		p := n.accept()
		for range 10 {
			id, _ := p.produce()
			p.refuse(id, status.Unknown, "no majority answered")
		}
		id, _ := p.produce()
		p.ack(id)
		if err := <-done; err != nil {
			t.Error(err)
		}

		alter := background(func() error {
			_, err := c.Admin().AlterTopic(t.Context(), "orders", map[string]string{"ack": "quorum"})
			return err
		})
		p.refuse(p.next(wire.TypeAlterTopicRequest).ID, status.Unknown, "no majority answered")
		p.send(wire.TypeAlterTopicResponse, p.next(wire.TypeAlterTopicRequest).ID, &quirev1.AlterTopicResponse{})
		if err := <-alter; err != nil {
			t.Error(err)
		}

		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		id, _ = p.produce()
		p.refuse(id, status.Unknown, "no majority answered")
		wantCode(t, <-write, status.Unknown)
	})
}

// The client keeps a broker that serves some requests, or that is the only one known.
func TestPartlyAvailableBrokerIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Brokers = clusterOf("a:1", "b:2")
		c := n.client()
		read := reads(t, c)
		p := n.accept()
		for i := range 200 {
			id, _ := p.fetch()
			if i%20 < 19 {
				p.refuse(id, status.Unavailable, "cut off")
				continue
			}
			p.atEnd(id, 0)
			if err := <-read; err != nil {
				t.Fatal(err)
			}
			read = reads(t, c)
		}
		p.serveRead(read)
	})
}

// Most failovers take less than 3 seconds, and the client must resume soon afterwards.
func TestClientResumesSoonAfterFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		read := reads(t, n.client())
		p := n.accept()
		begin := time.Now()
		for last := begin; time.Since(begin) < 3*time.Second; last = time.Now() {
			id, _ := p.fetch()
			if pause := time.Since(last); pause > 100*time.Millisecond {
				t.Errorf("a pause of %v after %v", pause, last.Sub(begin))
			}
			p.refuse(id, status.Unavailable, "electing")
		}
		p.serveRead(read)
	})
}

func TestAddressListIsBounded(t *testing.T) {
	a := newAddresses([]string{"a:1", "b:2", "a:1"})
	for round := range 3 {
		m := clusterOf("b:2", "", string(make([]byte, wire.MaxAddr+1)))
		for i := range 2 * wire.MaxBrokers {
			m.Others = append(m.Others, fmt.Sprintf("%d:%d", round, i))
		}
		a.learn(m)
		want(t, len(a.order), 2+wire.MaxBrokers-2)
		a.deprioritize([]string{"a:1"})
		want(t, a.order[len(a.order)-1], "a:1")
	}
	a.learn(nil) // a standalone broker
	want(t, a.order, []string{"b:2", "a:1"})
}

func TestClientFollowsOnlyReplacementOfItsCluster(t *testing.T) {
	for _, c := range []struct{ now, want string }{
		{"other own", "own"},
		{"other down", ""},
		{"other other own", "own"},
		{"other down down", ""},
		{"other third", ""},
		{"other", "other"},
		{"other other", "other"},
		{"down other other", "other"},
	} {
		synctest.Test(t, func(t *testing.T) {
			now := strings.Fields(c.now)
			var replaced atomic.Bool
			var brokers sync.WaitGroup
			dial := func(_ context.Context, _, addr string) (net.Conn, error) {
				cluster := "own"
				if replaced.Load() {
					cluster = now[addr[0]-'a']
				}
				if cluster == "down" {
					return nil, errors.New("connection refused")
				}
				near, far := net.Pipe()
				brokers.Go(func() {
					n := newNetwork(t)
					n.hello.Brokers = &quirev1.Brokers{Cluster: cluster}
					n.dials <- far
					n.accept()
				})
				return near, nil
			}
			client, err := Dial(t.Context(), strings.Join([]string{"a:1", "b:1", "c:1"}[:len(now)], ","), WithDialer(dial))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			replaced.Store(true)
			got := ""
			cn, err := client.link.connect()
			if err == nil {
				got = cn.cluster
			}
			if got != c.want || err != nil && !errors.Is(err, errOtherCluster) {
				t.Errorf("the addresses lead to %s: connected to %q, want %q (error: %v)", c.now, got, c.want, err)
			}
			brokers.Wait()
		})
	}
}
