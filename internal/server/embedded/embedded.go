// Package embedded runs a standalone broker inside another program, with in-memory connections. The public
// packages quire and quiretest are built on it.
package embedded

import (
	"context"
	"net"
	"time"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/native"
)

// Addr is a placeholder address for clients that connect through [Broker.Dial].
const Addr = "embedded:0"

// Broker is a node with a native server. It is safe for concurrent use.
type Broker struct {
	node   *node.Broker
	server *native.Server
	pipes  *pipeListener
}

// Open starts a broker that accepts in-memory connections.
func Open(cfg node.Config) (*Broker, error) {
	n, err := node.Open(cfg)
	if err != nil {
		return nil, err
	}
	m := cfg.Memory
	server, err := native.New(api.New(api.Config{Backend: api.NodeBackend(n), Eraser: n.Eraser}), native.Config{
		Log: cfg.Log, MaxConnections: int(min(m.Connections/membudget.ConnectionBytes, 10_000)),
		ProduceBytesInAll: m.NativeRequests, ProduceBytes: membudget.PerConnection(m.NativeRequests),
		QueuedBytesInAll: m.NativeResponses, QueuedBytes: membudget.PerConnection(m.NativeResponses),
	})
	if err != nil {
		_ = n.Close()
		return nil, err
	}
	b := &Broker{node: n, server: server, pipes: newPipeListener()}
	b.Serve(b.pipes)
	return b, nil
}

// Serve accepts connections from ln in the background, until the broker is closed.
func (b *Broker) Serve(ln net.Listener) {
	go func() { _ = b.server.Serve(ln) }() // returns on Shutdown
}

// Dial opens an in-memory connection. It returns [net.ErrClosed] after the broker is closed.
func (b *Broker) Dial(ctx context.Context) (net.Conn, error) { return b.pipes.dial(ctx) }

// Node returns the broker's node.
func (b *Broker) Node() *node.Broker { return b.node }

// Done returns a channel that is closed if the broker stops because of a disk failure.
func (b *Broker) Done() <-chan struct{} { return b.node.Done() }

// Err returns the error that stopped the broker, or nil while it is running.
func (b *Broker) Err() error { return b.node.Err() }

// drainTimeout is how long Close waits for requests in flight.
const drainTimeout = 10 * time.Second

// Close waits for requests in flight, stops the broker and releases its data directory. It is idempotent.
func (b *Broker) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	_ = b.server.Shutdown(ctx) // connections that do not drain in time are closed
	return b.node.Close()
}
