package kafka_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/kafkatest"
	"github.com/quirelog/quire/internal/testing/pipenet"
)

const address = "broker:9092"

// testBroker is a single node with a Kafka server on an in-memory network. It must run in a synctest bubble.
type testBroker struct {
	t       *testing.T
	node    *node.Broker
	server  *kafka.Server
	network *pipenet.Network
	// admin reaches the same broker through the request API.
	admin *api.Session
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startBroker starts a broker, after passing its configuration to each of the given functions.
func startBroker(t *testing.T, configure ...func(*node.Config, *kafka.Config)) *testBroker {
	nodeCfg := node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}}
	cfg := kafka.Config{Address: address}
	for _, f := range configure {
		f(&nodeCfg, &cfg)
	}
	n, err := node.Open(nodeCfg)
	check(t, err)
	t.Cleanup(func() { _ = n.Close() })
	b := &testBroker{t: t, node: n, network: pipenet.New()}
	cfg.Service = api.New(api.Config{Backend: api.NodeBackend(n)})
	b.admin, err = cfg.Service.Login(tlsconf.Credentials{})
	check(t, err)
	b.serve(cfg)
	return b
}

// serve starts the Kafka server.
func (b *testBroker) serve(cfg kafka.Config) {
	t := b.t
	var err error
	b.server, err = kafka.New(cfg)
	check(t, err)
	ln := b.network.Listen(address)
	go func() { _ = b.server.Serve(ln) }()
	t.Cleanup(func() {
		check(t, b.server.Shutdown(context.Background()))
		if n := b.server.MemoryInUse(); n != 0 {
			t.Errorf("%d bytes are still reserved after the shutdown", n)
		}
	})
}

// client returns a franz-go client with default settings, apart from opts.
func (b *testBroker) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(address), kgo.Dialer(b.network.Dial), kafkatest.WithDecompressor()}, opts...)...)
	check(b.t, err)
	b.t.Cleanup(c.Close)
	return c
}

// rawConn sends requests exactly as given, without retries.
type rawConn struct {
	t *testing.T
	net.Conn
}

func (b *testBroker) dial() rawConn {
	nc, err := b.network.Dial(b.t.Context(), "tcp", address)
	check(b.t, err)
	b.t.Cleanup(func() { _ = nc.Close() })
	return rawConn{b.t, nc}
}

func frameOf(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 7)
}

func (c rawConn) send(req kmsg.Request) {
	c.t.Helper()
	_, err := c.Write(frameOf(req))
	check(c.t, err)
}

// receive reads the next response into resp, whose version must be set.
func (c rawConn) receive(resp kmsg.Response) {
	c.t.Helper()
	var size int32
	check(c.t, binary.Read(c, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err := io.ReadFull(c, frame)
	check(c.t, err)
	if frame = frame[4:]; resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		frame = frame[1:]
	}
	check(c.t, resp.ReadFrom(frame))
}

// roundTrip sends a request, whose version must be set, and returns the response.
func roundTrip[Resp kmsg.Response](c rawConn, req kmsg.Request) Resp {
	c.t.Helper()
	c.send(req)
	resp := req.ResponseKind()
	c.receive(resp)
	return resp.(Resp)
}

// awaitClose returns how long it takes until the server closes the connection. The server must send nothing.
func (c rawConn) awaitClose() time.Duration {
	c.t.Helper()
	start := time.Now()
	if n, _ := io.Copy(io.Discard, c); n > 0 {
		c.t.Errorf("the server sent %d bytes before it closed the connection", n)
	}
	return time.Since(start)
}
