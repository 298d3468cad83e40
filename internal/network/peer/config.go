package peer

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

// Remote is the identity that a node presents in the handshake.
type Remote struct {
	Store   ident.StoreID
	Process ident.Incarnation
	Name    string
	// Written is the number of group commits that the node's store has completed, or 0 if it did not report
	// that.
	Written uint64
	// Level is the feature level of the node's program, or 0 if it did not announce one.
	Level feature.Level
	// Joining is set for a node that knows the secret but is not a member yet. It may only send requests.
	Joining bool
}

// Handler receives messages and connection events. Its methods must not block, because they run on the
// connection's reader.
type Handler interface {
	// Message handles a message sent with Send. Messages from one sender on one lane arrive in order. The
	// handler owns the bytes.
	Message(from Remote, m Message)
	// Request handles a request sent with Call or Start, in order with the messages on its lane. answer must be
	// called once, from any goroutine, and the bytes passed to it must not be modified afterwards.
	Request(from Remote, m Message, answer func(Message, error))
	// Up reports that another node has become reachable, and identifies its process. Down reports that it no
	// longer is. The two alternate for each store. Messages from the node may arrive before Up or after Down,
	// because it sends on connections that it dialed itself.
	Up(Remote)
	Down(ident.StoreID)
}

// Config configures a Mesh. A zero limit selects the default.
type Config struct {
	// Self identifies this node. Its name must not exceed 255 bytes.
	Self Remote
	// Cluster returns the cluster ID, or zero while it is unknown. Zero is compatible with any cluster.
	// Default: zero.
	Cluster func() ident.Incarnation
	// Secret is the cluster's shared secret. It must not be empty and should be long and random, because an
	// attacker who impersonates a dialed node can test guesses offline.
	Secret []byte
	// Keyring holds secrets that can change while the Mesh runs. Default: only Secret.
	Keyring *Keyring
	// Secure requires TLS on all connections. Without it, connections use TLS only if the other node requires
	// it, so that a cluster can migrate one node at a time.
	Secure bool
	// Written returns the number of group commits that this node's store has completed, to be sent in the
	// handshake. Default: not sent.
	Written func() uint64
	// Admit may reject an authenticated node by returning an error. Default: accept all.
	Admit func(Remote) error
	// Refused is called with the error each time an outbound connection fails or ends, which includes
	// rejections by the other node. Default: ignored.
	Refused func(error)
	// Vacant reports whether this node is in no cluster and may found one. Default: false.
	Vacant func() bool
	// Sought is called when a member of a cluster dials this node while this node is in no cluster (see
	// Vacant). It is told whether the dialer has proven that it knows the cluster secret. A dialer that
	// expected a different store at this address disconnects before it proves that. Default: ignored.
	Sought func(from net.Addr, authenticated bool)
	// FoundVacant is called when a node without a cluster responds at the address of a peer. It must not block.
	// Default: ignored.
	FoundVacant func(peer ident.StoreID)
	// Handler receives incoming messages. Required.
	Handler Handler
	// Coalesce must call dispatch, which passes the Handler several bulk requests that have arrived together and does
	// not block. The Handler can then defer work that they share until dispatch returns. Default: only calls dispatch.
	Coalesce func(dispatch func())
	// Loops serves the inbound connections that carry many small writes. The Handler is then called from those loops.
	// Default: every connection has its own goroutine.
	Loops *eventloop.Loops
	// Dial opens connections. Default: TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Log receives messages for operators. Default: nothing is logged.
	Log *slog.Logger
	// Registerer registers the metrics. Default: they are not registered.
	Registerer prometheus.Registerer

	// SmallBytes and BulkBytes limit the send queue of a connection on each lane. A larger message is accepted
	// only when the queue is empty. Defaults 8 MiB and 64 MiB; minimum 64 KiB.
	SmallBytes, BulkBytes int
	// MaxCalls limits the calls in flight to one node. Default 16,384.
	MaxCalls int
	// MaxUnauthenticated limits the inbound connections that are still in the handshake. Beyond it, the oldest
	// is closed. Default 64.
	MaxUnauthenticated int
	// HandshakeTimeout limits the duration of a handshake. Default 5 s.
	HandshakeTimeout time.Duration
	// PingEvery is the idle time after which a ping is sent on the small lane. The bulk lane waits four times
	// as long, and so does an inbound connection while there is an outbound one. Default 250 ms.
	PingEvery time.Duration
	// MaxSilence is how long a connection may receive nothing before it is closed. Default 3 s; minimum 5 times
	// PingEvery.
	MaxSilence time.Duration
}

// withDefaults fills in the defaults and checks the bounds.
func (c Config) withDefaults() (Config, error) {
	if c.Cluster == nil {
		c.Cluster = func() ident.Incarnation { return ident.Incarnation{} }
	}
	if c.Admit == nil {
		c.Admit = func(Remote) error { return nil }
	}
	if c.Refused == nil {
		c.Refused = func(error) {}
	}
	if c.Vacant == nil {
		c.Vacant = func() bool { return false }
	}
	if c.Sought == nil {
		c.Sought = func(net.Addr, bool) {}
	}
	if c.FoundVacant == nil {
		c.FoundVacant = func(ident.StoreID) {}
	}
	if c.Coalesce == nil {
		c.Coalesce = func(dispatch func()) { dispatch() }
	}
	if c.Keyring == nil {
		c.Keyring = NewKeyring(c.Secret)
	}
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	err := errors.Join(
		bound("SmallBytes", &c.SmallBytes, 8<<20, 64<<10, 1<<30),
		bound("BulkBytes", &c.BulkBytes, 64<<20, 64<<10, 1<<30),
		bound("MaxCalls", &c.MaxCalls, 16_384, 1, 1<<20),
		bound("MaxStrangers", &c.MaxUnauthenticated, 64, 1, 1<<16),
		bound("HandshakeTimeout", &c.HandshakeTimeout, 5*time.Second, time.Millisecond, time.Minute),
		bound("PingEvery", &c.PingEvery, 250*time.Millisecond, time.Millisecond, time.Minute),
	)
	err = errors.Join(err, bound("MaxSilence", &c.MaxSilence, max(3*time.Second, 5*c.PingEvery), 5*c.PingEvery, time.Hour))
	switch {
	case err != nil:
		return c, err
	case c.Self.Store.IsZero() || c.Self.Process.IsZero():
		return c, status.New(status.InvalidArgument, "peer configuration requires a store ID and a process ID")
	case len(c.Self.Name) > maxName:
		return c, status.New(status.InvalidArgument, "node name has %d bytes, maximum is %d", len(c.Self.Name), maxName)
	case len(c.Secret) == 0:
		return c, status.New(status.InvalidArgument, "a cluster secret is required")
	case c.Handler == nil:
		return c, status.New(status.InvalidArgument, "peer configuration requires a message handler")
	}
	return c, nil
}

// bound replaces a zero field with its default and checks that it is between low and high.
func bound[T ~int | ~int64](name string, field *T, fallback, low, high T) error {
	if *field == 0 {
		*field = fallback
	}
	if *field < low || *field > high {
		return status.New(status.InvalidArgument, "peer setting %s must be between %v and %v, got %v", name, low, high, *field)
	}
	return nil
}
