package peer

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

// Remote is a node as it names itself in the handshake.
type Remote struct {
	Store   ident.StoreID
	Process ident.Incarnation
	Name    string
	// Written is how far its store has written, 0 if it does not say.
	Written uint64
	// Joining says that it is no member yet: it knows the secret, and only asks.
	Joining bool
}

// Handler takes what arrives. Its methods must not block: what comes behind on the
// same connection waits for them.
type Handler interface {
	// Message takes what was Sent. Calls for one sender and lane come in the order
	// of sending. The bytes are the handler's.
	Message(from Remote, m Message)
	// Request takes what was Called, in one order with the messages of its lane.
	// answer is called once, from anywhere; its bytes must not change any more.
	Request(from Remote, m Message, answer func(Message, error))
	// Up says that another node can be sent to, and which process answers there;
	// Down that it no longer can. They alternate for a store. What that node sends may
	// come before Up and after Down: it has connections of its own.
	Up(Remote)
	Down(ident.StoreID)
}

// Config is what a Mesh is made of. A zero limit has its default.
type Config struct {
	// Self is this node. Its name has at most 255 bytes.
	Self Remote
	// Cluster is the identity of the cluster, zero while it is not known: that fits
	// every other. Default: zero.
	Cluster func() ident.Incarnation
	// Secret is what all nodes of the cluster know. It must not be empty, and should be
	// long and random: whoever answers in the place of a node can try guesses.
	Secret []byte
	// Secure has all connections encrypted, and takes no others. Without it those of nodes that want it are: a cluster
	// goes over node by node.
	Secure bool
	// Written says how far this node's store has written. Default: the others are not told.
	Written func() uint64
	// Admit may refuse a node that knows the secret. Default: none.
	Admit func(Remote) error
	// Refused hears why another node refuses this one, again and again. Default: nobody does.
	Refused func(error)
	// Vacant reports whether this node is in no cluster and may found one. Default: false.
	Vacant func() bool
	// Sought is called when a node of a cluster dials this one while it is vacant. The dialer is authenticated only if it
	// has proven the secret; one that expected another store hangs up before that. Default: ignored.
	Sought func(from net.Addr, authenticated bool)
	// FoundVacant is called when a node without a cluster responds at the address of a peer. It must not block.
	// Default: ignored.
	FoundVacant func(peer ident.StoreID)
	// Handler takes what arrives.
	Handler Handler
	// Dial makes the connections. Default: TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Log gets what an operator should know. Default: nothing is logged.
	Log *slog.Logger
	// Registerer gets the metrics. Default: they are not registered.
	Registerer prometheus.Registerer

	// SmallBytes and BulkBytes bound what waits to be written on a connection, by
	// its lane. A message that is larger goes when nothing else waits. Defaults
	// 8 MiB and 64 MiB, at least 64 KiB.
	SmallBytes, BulkBytes int
	// MaxCalls bounds the calls to one node that wait for their answers. Default
	// 16,384.
	MaxCalls int
	// MaxStrangers bounds the connections that have not proven to know the secret;
	// one more cuts the oldest. Default 64.
	MaxStrangers int
	// HandshakeTimeout is how long they have for it. Default 5 s.
	HandshakeTimeout time.Duration
	// PingEvery is after how long without anything else a ping is sent on the small
	// lane; on the other it is four times that. Default 250 ms.
	PingEvery time.Duration
	// MaxSilence is after how long a connection is cut on which nothing arrives.
	// Default 3 s, at least 5 times PingEvery.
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
		bound("MaxStrangers", &c.MaxStrangers, 64, 1, 1<<16),
		bound("HandshakeTimeout", &c.HandshakeTimeout, 5*time.Second, time.Millisecond, time.Minute),
		bound("PingEvery", &c.PingEvery, 250*time.Millisecond, time.Millisecond, time.Minute),
	)
	err = errors.Join(err, bound("MaxSilence", &c.MaxSilence, max(3*time.Second, 5*c.PingEvery), 5*c.PingEvery, time.Hour))
	switch {
	case err != nil:
		return c, err
	case c.Self.Store.IsZero() || c.Self.Process.IsZero():
		return c, status.New(status.InvalidArgument, "a node without an identity cannot talk to others")
	case len(c.Self.Name) > maxName:
		return c, status.New(status.InvalidArgument, "the name of a node has %d bytes, at most %d", len(c.Self.Name), maxName)
	case len(c.Secret) == 0:
		return c, status.New(status.InvalidArgument, "the nodes of a cluster need a secret")
	case c.Handler == nil:
		return c, status.New(status.InvalidArgument, "nobody takes what other nodes send")
	}
	return c, nil
}

// bound sets a field that is zero to its default and checks its bounds.
func bound[T ~int | ~int64](name string, field *T, fallback, low, high T) error {
	if *field == 0 {
		*field = fallback
	}
	if *field < low || *field > high {
		return status.New(status.InvalidArgument, "between nodes: %s is %v, want %v to %v", name, *field, low, high)
	}
	return nil
}
