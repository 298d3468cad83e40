package peer

import (
	"bytes"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// joinTCP is like join, but listens on a loopback TCP port.
func joinTCP(t testing.TB, i byte, change func(*Config)) *member {
	t.Helper()
	cfg := config(nil, i)
	cfg.Dial = nil
	m := &member{self: cfg.Self, messages: make(chan Message, 1000), ups: make(chan Remote, 1000), downs: make(chan ident.StoreID, 1000)}
	cfg.Handler = m
	if change != nil {
		change(&cfg)
	}
	var err error
	if m.Mesh, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m.listen(t, ln)
	return m
}

// Concurrent senders share one connection with messages of all sizes, and everything arrives intact.
func TestEverythingArrivesOverTCP(t *testing.T) {
	a, b := joinTCP(t, 1, nil), joinTCP(t, 2, nil)
	know(a, b)
	var tasks sync.WaitGroup
	for i := range 8 {
		tasks.Go(func() {
			to, from := b, a
			if i%2 == 1 {
				to, from = a, b
			}
			for n := range 300 {
				size := 1 << (n % 17)
				body, payload := bytes.Repeat([]byte{byte(i)}, n%70), bytes.Repeat([]byte{byte(n)}, size)
				got, err := from.Call(t.Context(), to.self.Store, Lane(i/2%2), Message{Type(n), body, payload[:size/2]}, payload[size/2:])
				if err != nil || got.Type != Type(n) || !bytes.Equal(got.Body, body) || !bytes.Equal(got.Payload, payload) {
					t.Errorf("call %d of caller %d returned type %d with %d and %d bytes, %v", n, i, got.Type, len(got.Body), len(got.Payload), err)
					return
				}
			}
		})
	}
	tasks.Wait()
}

// Messages stay in order on both the fast path and the queued path, and none is duplicated when connections
// break.
func TestOrderHoldsWhileConnectionsBreak(t *testing.T) {
	a, b := joinTCP(t, 1, nil), joinTCP(t, 2, nil)
	know(a, b)
	var stop atomic.Bool
	var sender sync.WaitGroup
	sender.Go(func() {
		for n := uint64(1); !stop.Load(); {
			if a.Send(b.self.Store, Small, Message{Body: binary.BigEndian.AppendUint64(nil, n)}) {
				n++
			}
			if n%1000 == 0 {
				_, _ = a.Call(t.Context(), b.self.Store, Small, Message{}) // re-enables the fast path for the next message
			}
		}
	})
	last := uint64(0)
	for i := range 20_000 {
		n := binary.BigEndian.Uint64((<-b.messages).Body)
		if n <= last {
			t.Fatalf("%d came after %d", n, last)
		}
		last = n
		if i%5000 == 4999 {
			if c := a.conn(b.self.Store, Small); c != nil {
				c.abort(errClosed)
			}
		}
	}
	stop.Store(true)
	ended := make(chan struct{})
	go func() {
		sender.Wait()
		b.Close()
		close(ended)
	}()
	for {
		select {
		case <-b.messages: // drain, so that the handler does not block
		case <-ended:
			return
		}
	}
}

func TestMetricsCountTraffic(t *testing.T) {
	reg := prometheus.NewRegistry()
	quiet := func(c *Config) { c.PingEvery = time.Minute }
	a := joinTCP(t, 1, func(c *Config) {
		c.Registerer = reg
		quiet(c)
	})
	b := joinTCP(t, 2, quiet)
	know(a, b)
	for l := range lanes {
		for _, to := range []*member{a, b} {
			from := map[*member]*member{a: b, b: a}[to]
			if _, err := from.Call(t.Context(), to.self.Store, l, Message{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	a.Send(ident.StoreID{9}, Bulk, Message{})
	check := func(want map[string]float64) {
		t.Helper()
		got := gather(t, reg)
		for name, n := range want {
			if got["quire_peer_"+name] != n {
				t.Errorf("%s is %v, want %v", name, got["quire_peer_"+name], n)
			}
		}
	}
	check(map[string]float64{"connections small": 2, "connections bulk": 2})
	a.Close()
	check(map[string]float64{
		"connections small":             0,
		"connections bulk":              0,
		"sent_messages_total small":     2,
		"received_messages_total small": 2,
		"dropped_messages_total small":  0,
		"dropped_messages_total bulk":   1,
		"sent_bytes_total small":        2 * headSize,
		"received_bytes_total bulk":     2 * headSize,
		"refused_total":                 0,
	})
	if _, err := New(Config{Self: a.self, Secret: []byte("x"), Handler: nopHandler{}, Registerer: reg}); err == nil {
		t.Error("a second Mesh registered the same metrics")
	}
}

// gather returns the metric values by name and labels.
func gather(t *testing.T, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := f.GetName()
			for _, l := range m.Label {
				name += " " + l.GetValue()
			}
			got[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return got
}

// benchmark keeps window calls in flight on a lane for the duration of b.
func benchmark(b *testing.B, l Lane, window, bytes int, answer func(Message, func(Message, error))) {
	from, to := joinTCP(b, 1, nil), joinTCP(b, 2, nil)
	to.serve = func(_ Remote, m Message, done func(Message, error)) { answer(m, done) }
	know(from, to)
	payload, slots := make([]byte, bytes), make(chan struct{}, window)
	done := func(_ Message, err error) {
		if err != nil {
			b.Error(status.CodeOf(err), err)
		}
		<-slots
	}
	b.ReportAllocs()
	for b.Loop() {
		slots <- struct{}{}
		from.Start(to.self.Store, l, Message{Payload: payload}, nil, done)
		if window == 1 { // wait for the answer
			slots <- struct{}{}
			<-slots
		}
	}
	for range window {
		slots <- struct{}{}
	}
}

func echo(m Message, done func(Message, error))   { done(m, nil) }
func accept(_ Message, done func(Message, error)) { done(Message{}, nil) }

// BenchmarkRoundTrip echoes 100 bytes over loopback, with 1 and with 64 calls in flight.
func BenchmarkRoundTrip(b *testing.B) {
	b.Run("1", func(b *testing.B) { benchmark(b, Small, 1, 100, echo) })
	b.Run("64", func(b *testing.B) { benchmark(b, Small, 64, 100, echo) })
}

// BenchmarkBulk sends 64 KiB payloads in one direction over loopback.
func BenchmarkBulk(b *testing.B) {
	b.SetBytes(64 << 10)
	benchmark(b, Bulk, 64, 64<<10, accept)
}
