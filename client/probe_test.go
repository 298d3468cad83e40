package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// serveProbe responds to a client's probe about the broker at a:1.
func (p *peer) serveProbe(led, alive bool) {
	p.t.Helper()
	f, m := p.next(wire.TypeClusterStatusRequest), new(quirev1.ClusterStatusRequest)
	if err := f.Unmarshal(m); err != nil || !m.LivenessOnly {
		p.t.Errorf("the probe requests the full cluster status: %v", err)
	}
	p.send(wire.TypeClusterStatusResponse, f.ID, &quirev1.ClusterStatusResponse{
		Led: led, Nodes: []*quirev1.Node{{Listen: "b:2", Alive: true}, {Listen: "a:1", Alive: alive}},
	})
}

// pongs responds to pings, and returns a channel that is closed when the client disconnects.
func (p *peer) pongs() <-chan struct{} {
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		for f, err := p.r.Next(); err == nil; f, err = p.r.Next() {
			if f.Type == wire.TypePingRequest {
				p.send(wire.TypePingResponse, f.ID, &quirev1.PingResponse{})
			}
		}
	}()
	return gone
}

// A partitioned broker responds to pings but stalls other requests. The client switches to a broker that
// reports it dead.
func TestPartitionedBrokerTriggersFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		n.hello.Brokers = clusterOf("a:1", "b:2")
		c := n.client()
		sub := background(func() error {
			s, err := c.Subscribe(t.Context(), "orders", FromEnd())
			if err == nil {
				for _, err = range s.All() {
					break
				}
			}
			return err
		})
		p := n.accept()
		id, _ := p.fetch()
		p.atEnd(id, 0)
		p.subscribe()
		read := reads(t, c)
		p.fetch()
		begin := time.Now()
		gone := p.pongs()
		other := n.accept()
		other.serveProbe(false, true) // an election is in progress
		other.serveProbe(true, false)
		<-gone
		if took := time.Since(begin); took > 3*time.Second {
			t.Errorf("client disconnected after %v, want within 3s", took)
		}
		for range 2 { // all of the client's requests move to the new broker
			f, err := other.r.Next()
			if err != nil {
				t.Fatal(err)
			}
			if f.Type == wire.TypeFetchRequest {
				other.atEnd(f.ID, 0)
			} else {
				other.deliver(f.ID, 0, "x")
			}
		}
		for _, end := range []<-chan error{read, sub} {
			if err := <-end; err != nil {
				t.Error(err)
			}
		}
		want(t, len(n.dials), 0)
	})
}

func TestClientLeavesDegradedBrokerThatHasTwoAddresses(t *testing.T) {
	for _, degradedAtDial := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t)
			n.hello.Brokers = clusterOf("a:1", "alias:1", "b:2")
			n.hello.Brokers.Degraded = degradedAtDial
			read := reads(t, n.client())
			p := n.accept()
			if !degradedAtDial {
				p.fetch()
				n.hello.Brokers.Degraded = true
				p.send(wire.TypeBrokers, 0, n.hello.Brokers)
			}
			alias := n.accept()
			if f, err := alias.r.Next(); err == nil {
				t.Fatalf("the client sent %v to the same broker", f.Type)
			}
			if synctest.Wait(); len(n.dials) == 0 {
				t.Fatal("the client did not try the next address")
			}
			n.hello.Brokers = clusterOf("b:2", "a:1")
			other := n.accept()
			if !degradedAtDial {
				other.serveProbe(true, false)
			}
			other.serveRead(read)
		})
	}
}

// Two of five brokers can be cut off together, and then neither can report on the other.
func TestProbeMovesOnFromBrokerWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		dialed := make(chan string, 8)
		n.refuse = func(addr string) error {
			dialed <- addr
			return nil
		}
		n.hello.Pings = true
		n.hello.Brokers = clusterOf("a:1", "b:2", "c:3")
		read := reads(t, n.client())
		p := n.accept()
		<-dialed
		p.fetch()
		p.pongs()

		first := <-dialed
		n.hello.Pings = false
		n.hello.Brokers.Self = first
		neighbour := n.accept()
		neighbour.lenient = true
		for f, err := neighbour.r.Next(); err == nil; f, err = neighbour.r.Next() {
			neighbour.send(wire.TypeClusterStatusResponse, f.ID, &quirev1.ClusterStatusResponse{Led: false})
		}

		second := <-dialed
		if second == first {
			t.Fatalf("the client asked %s again", first)
		}
		n.hello.Brokers.Self = second
		other := n.accept()
		other.serveProbe(true, false)
		other.serveRead(read)
	})
}

// A broker that is merely slow is kept, and probes become less frequent.
func TestSlowBrokerIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		n.hello.Brokers = clusterOf("a:1", "b:2")
		read := reads(t, n.client())
		p := n.accept()
		id, _ := p.fetch()
		gone := p.pongs()
		asked := 0
		go func() {
			for range 6 {
				other := n.accept()
				other.serveProbe(true, true)
				other.ended()
				asked++
			}
		}()
		virtual.Sleep(time.Minute)
		want(t, asked+len(n.dials), 6)
		select {
		case <-gone:
			t.Fatal("client disconnected unexpectedly")
		default:
		}
		p.atEnd(id, 0)
		if err := <-read; err != nil {
			t.Fatal(err)
		}
	})
}

// To a subscription, a partitioned broker looks the same as an idle one, so the client probes occasionally.
func TestIdleBrokerIsProbedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Pings = true
		n.hello.Brokers = clusterOf("a:1", "b:2")
		c := n.client()
		poll := background(func() error {
			_, err := c.Fetch(t.Context(), "orders", FromEnd(), FetchMaxWait(MaxFetchWait))
			return err
		})
		p := n.accept()
		p.fetch()
		begin := time.Now()
		gone := p.pongs()
		other := n.accept()
		want(t, time.Since(begin), idleAfter*tickInterval)
		other.serveProbe(true, true)
		other = n.accept()
		want(t, time.Since(begin), (idleAfter+idleProbeInterval)*tickInterval)
		other.serveProbe(true, false)
		<-gone
		id, _ := other.fetch()
		other.atEnd(id, 0)
		if err := <-poll; err != nil {
			t.Error(err)
		}
	})
}

// Nodes that listen on all interfaces advertise the same address, and some advertise none. A dead node of that
// kind must not be mistaken for the client's broker.
func TestProbeIgnoresDeadNodeWithSharedAddress(t *testing.T) {
	for name, addr := range map[string]string{"all interfaces": "[::]:4600", "no address": ""} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t)
				n.hello.Pings = true
				n.hello.Brokers = clusterOf(addr, "b:2")
				c := n.client()
				poll := background(func() error {
					_, err := c.Fetch(t.Context(), "orders", FromEnd(), FetchMaxWait(MaxFetchWait))
					return err
				})
				p := n.accept()
				id, _ := p.fetch()
				gone := p.pongs()
				other := n.accept()
				nodes := []*quirev1.Node{{Listen: addr}, {Listen: addr, Alive: true}, {Listen: addr, Alive: true}}
				if addr == "" {
					nodes = nodes[:1] // the live nodes have an address
				}
				other.send(wire.TypeClusterStatusResponse, other.next(wire.TypeClusterStatusRequest).ID,
					&quirev1.ClusterStatusResponse{Led: true, Nodes: nodes})
				other.ended()
				select {
				case <-gone:
					t.Fatal("client disconnected from a healthy broker")
				default:
				}
				p.atEnd(id, 0)
				if err := <-poll; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestProbeIdentifiesBrokerByItsOwnAddress(t *testing.T) {
	nodes := []*quirev1.Node{{Listen: "a:1", Alive: true}, {Listen: "b:2"}, {Listen: "[::]:3"}, {Listen: "[::]:3", Alive: true}, {}}
	for _, c := range []struct {
		dialed, advertised string
		dead               bool
	}{{"a:1", "b:2", true}, {"b:2", "a:1", false}, {"b:2", "", true}, {"proxy:9", "[::]:3", false}, {"proxy:9", "", false}} {
		if got := isNodeDead(nodes, []string{c.dialed, c.advertised}); got != c.dead {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
