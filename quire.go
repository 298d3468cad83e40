// Package quire embeds a Quire broker in a Go program. It is the same broker that `quire serve` runs, but needs
// no network socket.
//
//	broker, err := quire.Open("data")
//	…
//	defer broker.Close()
//	c, err := broker.Client(ctx)
//
// [Broker.Client] returns an ordinary [client.Client] that uses in-memory connections. Use [WithListener] to
// let the command line and other programs connect as well.
package quire

import (
	"context"
	"net"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/native"
)

// Broker is an embedded broker. It is safe for concurrent use.
type Broker struct {
	node        *node.Broker
	coordinator *coordinator.Coordinator
	server      *native.Server
	ln          *pipeListener
	// outer is the TCP listener, or nil without WithListener.
	outer net.Listener
}

// Open starts a broker on the data directory dir. It creates the directory if necessary, and runs crash
// recovery. Only one process can have a directory open at a time.
//
// Errors are [github.com/quirelog/quire/status.Error] values. Problems with the directory have the code
// DataLocked, DataCorrupt, DataNewer, DataReadOnly or DiskFull, or InvalidArgument if it belongs to a cluster
// node. Problems with the [WithListener] address have the code UsageError, InsecureListen or Unavailable.
func Open(dir string, opts ...Option) (*Broker, error) {
	var cfg config
	for _, o := range opts {
		o(&cfg)
	}
	outer, err := cfg.listen()
	if err != nil {
		return nil, err
	}
	b, err := open(dir, &cfg)
	if err != nil {
		if outer != nil {
			_ = outer.Close()
		}
		return nil, err
	}
	go func() { _ = b.server.Serve(b.ln) }() // both Serve calls return on Shutdown
	if b.outer = outer; outer != nil {
		go func() { _ = b.server.Serve(outer) }()
	}
	return b, nil
}

func open(dir string, cfg *config) (*Broker, error) {
	n, err := node.Open(node.Config{Dir: dir, Log: cfg.log})
	if err != nil {
		return nil, err
	}
	c := coordinator.New(n, coordinator.Config{})
	server, err := native.New(native.Node(n, c), native.Config{Log: cfg.log})
	if err != nil {
		c.Close()
		_ = n.Close()
		return nil, err
	}
	return &Broker{node: n, coordinator: c, server: server, ln: newPipeListener()}, nil
}

// Addr returns the address of the broker's network listener, or nil without [WithListener].
func (b *Broker) Addr() net.Addr {
	if b.outer == nil {
		return nil
	}
	return b.outer.Addr()
}

// Client returns a new client that is connected to the broker in memory. The caller must close it. After the
// broker is closed, the client's requests fail immediately with an error that wraps [client.ErrClosed]. The
// client does not reconnect if the directory is opened again.
func (b *Broker) Client(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return b.ln.dial(ctx) }
	return client.Dial(ctx, "embedded:0", append([]client.Option{client.WithDialer(dial)}, opts...)...)
}

// Done returns a channel that is closed if the broker stops because of a disk failure. [Broker.Err] then
// returns the cause. To recover all acknowledged writes, close the broker and open it again.
func (b *Broker) Done() <-chan struct{} { return b.node.Done() }

// Err returns the error that stopped the broker, or nil while it is running.
func (b *Broker) Err() error { return b.node.Err() }

// drainTimeout is how long Close waits for requests in flight.
const drainTimeout = 10 * time.Second

// Close waits up to 10 seconds for requests in flight, stops the broker and releases the data directory. It is
// idempotent.
func (b *Broker) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	_ = b.server.Shutdown(ctx) // connections that do not drain in time are closed
	b.coordinator.Close()
	return b.node.Close()
}
