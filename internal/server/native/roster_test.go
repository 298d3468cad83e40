package native

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
)

// cluster is a fake broker list that the test can change.
type cluster struct {
	now     api.Brokers
	changed chan struct{}
}

func (c *cluster) brokers() (api.Brokers, <-chan struct{}) { return c.now, c.changed }

func (c *cluster) change(others ...string) {
	before := c.changed
	c.now.Others, c.changed = others, make(chan struct{})
	close(before)
	synctest.Wait()
}

// greet performs the handshake and returns the advertised brokers.
func (p *peer) greet(notices bool) *quirev1.Brokers {
	p.t.Helper()
	p.write([]byte(wire.Preface))
	p.send(wire.TypeHelloRequest, 1, &quirev1.HelloRequest{MinVersion: 1, MaxVersion: 1, Notices: notices})
	_, m := p.next()
	return m.(*quirev1.HelloResponse).Brokers
}

func TestBrokerListIsAdvertisedOnChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{api.Brokers{Cluster: "c", Self: "a:1", Others: []string{"b:2"}}, make(chan struct{})}
		s := serve(t, &fakeBroker{brokers: c.brokers}, Config{})
		synctest.Wait()
		old, p := s.dial(), s.dial()
		for _, peer := range []*peer{old, p} {
			if got := peer.greet(peer == p); got.Cluster != "c" || got.Self != "a:1" || len(got.Others) != 1 {
				t.Errorf("unexpected broker list %v", got)
			}
		}
		for _, addr := range []string{"b:3", "b:4"} {
			c.change(addr)
			p.expect(wire.TypeBrokers, 0, &quirev1.Brokers{Cluster: "c", Self: "a:1", Others: []string{addr}})
		}
		c.change("b:4") // an unchanged list is not sent again
		if got := s.dial().greet(true); got.Others[0] != "b:4" {
			t.Errorf("unexpected broker list %v", got)
		}
		for _, peer := range []*peer{old, p} {
			peer.produce(2, "batch")
			peer.expect(wire.TypeProduceResponse, 2, nil)
		}
	})
}

func TestBrokerListIsBounded(t *testing.T) {
	long := strings.Repeat("x", wire.MaxAddr)
	b := api.Brokers{Cluster: "c", Self: long + "x"}
	for range 2 * wire.MaxBrokers {
		b.Others = append(b.Others, long+"x", "", long)
	}
	m := brokersMessage(b)
	if m.Self != "" || len(m.Others) != wire.MaxBrokers || m.Others[0] != long {
		t.Errorf("broker list has self %q and %d others", m.Self, len(m.Others))
	}
	if n := m.SizeVT(); n > wire.MaxHandshakeFrame/2 {
		t.Errorf("%d bytes in a handshake", n)
	}
}

// A broker with a hung disk still responds to pings, and sends keepalives on a connection that it has stopped
// reading.
func TestPingsSucceedWhileDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late []func(leader.Result, error)
		b := &fakeBroker{produce: func(_ topics.ProduceRequest, done func(leader.Result, error)) {
			late = append(late, done)
		}}
		p := serve(t, b, Config{ProduceBytes: wire.MaxFrame}).dial()
		p.greet(true)
		batch := strings.Repeat("x", 8<<20)
		p.produce(2, batch)
		p.send(wire.TypePingRequest, 1, &quirev1.PingRequest{})
		p.expect(wire.TypePingResponse, 1, nil)
		p.produce(3, batch)
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			p.produce(4, batch)
		}()
		for range 3 {
			began := time.Now()
			p.expect(wire.TypePingResponse, 0, nil)
			if took := time.Since(began); took != keepaliveInterval {
				t.Errorf("keepalive after %v, want keepaliveInterval", took)
			}
		}
		for _, done := range late {
			done(leader.Result{}, nil)
		}
		p.expect(wire.TypeProduceResponse, 2, nil)
		p.expect(wire.TypeProduceResponse, 3, nil)
		<-sent
		synctest.Wait()
		late[2](leader.Result{}, nil)
		p.expect(wire.TypeProduceResponse, 4, nil)
	})
}
