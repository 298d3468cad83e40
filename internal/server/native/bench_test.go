package native

import (
	"bytes"
	"context"
	"net"
	"runtime"
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// benchPeer connects a client over loopback TCP.
func benchPeer(b *testing.B, addr string) (net.Conn, *wire.Reader) {
	b.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = nc.Close() })
	hello := &quirev1.HelloRequest{MaxVersion: 1}
	first, err := wire.AppendFrame([]byte(wire.Preface), wire.TypeHelloRequest, 1, hello, 0)
	if err != nil {
		b.Fatal(err)
	}
	if _, err := nc.Write(first); err != nil {
		b.Fatal(err)
	}
	r := wire.NewReader(nc, wire.MaxFrame)
	if _, err := r.Next(); err != nil {
		b.Fatal(err)
	}
	return nc, r
}

// BenchmarkProducePipelined measures the combined client and server cost of a 300-byte produce with many in
// flight, against a broker that responds immediately.
func BenchmarkProducePipelined(b *testing.B) {
	_, addr := serveTCP(b, &fakeBroker{}, Config{})
	nc, r := benchPeer(b, addr)
	const window = 64
	frames := make([]byte, 0, window*400)
	payload := make([]byte, 300)
	m := &quirev1.ProduceRequest{Topic: "orders"}
	for id := range uint64(window) {
		var err error
		frames, err = wire.AppendFrame(frames, wire.TypeProduceRequest, id+2, m, len(payload))
		if err != nil {
			b.Fatal(err)
		}
		frames = append(frames, payload...)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if i%window == 0 {
			if _, err := nc.Write(frames); err != nil {
				b.Fatal(err)
			}
		}
		if _, err := r.Next(); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkProduceOneInFlight measures one produce round trip.
func BenchmarkProduceOneInFlight(b *testing.B) {
	_, addr := serveTCP(b, &fakeBroker{}, Config{})
	nc, r := benchPeer(b, addr)
	m := &quirev1.ProduceRequest{Topic: "orders"}
	bufs, err := wire.Encode(wire.TypeProduceRequest, 2, m, make([]byte, 300))
	if err != nil {
		b.Fatal(err)
	}
	frame := bytes.Join(bufs, nil)
	for b.Loop() {
		if _, err := nc.Write(frame); err != nil {
			b.Fatal(err)
		}
		if _, err := r.Next(); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkPush measures a subscription with 256 KiB deliveries.
func BenchmarkPush(b *testing.B) {
	const size = 256 << 10
	d := deliveryOf(size, "c")
	broker := &fakeBroker{subscribe: func(context.Context, logreader.SubscribeRequest) (api.Subscription, error) {
		return repeatingSubscription{d}, nil
	}}
	_, addr := serveTCP(b, broker, Config{})
	nc, r := benchPeer(b, addr)
	m := &quirev1.SubscribeRequest{Topic: "orders"}
	frame, err := wire.AppendFrame(nil, wire.TypeSubscribeRequest, 2, m, 0)
	if err != nil {
		b.Fatal(err)
	}
	if _, err := nc.Write(frame); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(size)
	for b.Loop() {
		if _, err := r.Next(); err != nil {
			b.Fatal(err)
		}
	}
}

type repeatingSubscription struct{ d logreader.Delivery }

func (repeatingSubscription) Grant(uint64, uint64) {}
func (repeatingSubscription) Close()               {}

func (s repeatingSubscription) Next(ctx context.Context) (logreader.Delivery, error) {
	return s.d, ctx.Err()
}

// BenchmarkIdleConnection reports the server's heap and stack memory per idle connection.
func BenchmarkIdleConnection(b *testing.B) {
	const conns = 2000
	_, addr := serveTCP(b, &fakeBroker{}, Config{})
	for b.Loop() {
		before := memory()
		for range conns {
			benchPeer(b, addr)
		}
		// The client's reader has been collected, and its socket adds only a few hundred bytes.
		b.ReportMetric(float64(memory()-before)/conns, "bytes/connection")
	}
}

func memory() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc + m.StackInuse
}
