// Package quire embeds a Quire broker in a Go program. It is the same broker that `quire serve` runs, but needs
// no network socket.
//
//	broker, err := quire.Open("data")
//	…
//	defer broker.Close()
//	c, err := broker.Client(ctx)
//
// [Broker.Client] returns an ordinary [client.Client] that uses in-memory connections. Use [WithListener] to
// let the command line and other programs connect as well. For tests, see package
// [github.com/quirelog/quire/quiretest].
package quire

import (
	"context"
	"errors"
	"net"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/status"
)

// Broker is an embedded broker. It is safe for concurrent use.
type Broker struct {
	broker *embedded.Broker
	// outer is the TCP listener, or nil without WithListener.
	outer net.Listener
}

// Open starts a broker on the data directory dir. It creates the directory if necessary, and runs crash
// recovery. Only one process can have a directory open at a time.
//
// Errors are [github.com/quirelog/quire/status.Error] values. Problems with the directory have the code
// DataLocked, DataCorrupt, DataNewer, DataReadOnly or DiskFull, or InvalidArgument if it belongs to a cluster
// node. Problems with the [WithListener] address have the code UsageError, InsecureListen or Unavailable. A
// [WithMemory] budget that is too small has the code UsageError.
func Open(dir string, opts ...Option) (*Broker, error) {
	var cfg config
	for _, o := range opts {
		o(&cfg)
	}
	memory, err := cfg.memoryShares()
	if err != nil {
		return nil, err
	}
	outer, err := cfg.listen()
	if err != nil {
		return nil, err
	}
	b, err := embedded.Open(node.Config{Dir: dir, Log: cfg.log, Memory: memory})
	if err != nil {
		if outer != nil {
			_ = outer.Close()
		}
		return nil, err
	}
	if outer != nil {
		b.Serve(outer)
	}
	return &Broker{broker: b, outer: outer}, nil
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
	return client.Dial(ctx, embedded.Addr, append([]client.Option{client.WithDialer(b.dial)}, opts...)...)
}

// errClosed is the dial error after the broker is closed. It wraps client.ErrClosed so that clients stop
// reconnecting.
var errClosed = &status.Error{Code: status.Canceled, Message: "the embedded broker is closed", Err: client.ErrClosed}

func (b *Broker) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := b.broker.Dial(ctx)
	if errors.Is(err, net.ErrClosed) {
		return nil, errClosed
	}
	return conn, err
}

// Done returns a channel that is closed if the broker stops because of a disk failure. [Broker.Err] then
// returns the cause. To recover all acknowledged writes, close the broker and open it again.
func (b *Broker) Done() <-chan struct{} { return b.broker.Done() }

// Err returns the error that stopped the broker, or nil while it is running.
func (b *Broker) Err() error { return b.broker.Err() }

// Close waits up to 10 seconds for requests in flight, stops the broker and releases the data directory. It is
// idempotent.
func (b *Broker) Close() error { return b.broker.Close() }
