// Package rpc sends and serves the requests between brokers.
//
// Each request is a method in the table in methods.go, which states its number, messages, lane and timeout, and
// whether it may be repeated. The package that implements a method registers its handler with the node's [Endpoint]:
//
//	rpc.SeekSegment.Handle(endpoint, handleSeek)
//	res, err := rpc.SeekSegment.Call(ctx, endpoint, store, &peerpb.SeekRequest{...})
//
// A [Method] blocks its caller, and is served in a goroutine of its own. [Method.OnLeader] runs it on the leader of a range, which
// may be this node. An [Ordered] method blocks neither side, so requests reach their handler in the order in which they were sent.
//
// No other package of the broker sends a request through package peer. Raft, replication and leases use one-way messages, which
// package membership carries.
package rpc

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/status"
)

// ErrClosed is returned for requests to a closed broker.
var ErrClosed = status.New(status.Unavailable, "the broker is closed")

var errStandalone = status.New(status.Unavailable, "this broker is not part of a cluster")

// Transport carries messages to other nodes. *peer.Mesh implements it.
type Transport interface {
	Call(ctx context.Context, to ident.StoreID, l peer.Lane, m peer.Message, payload ...[]byte) (peer.Message, error)
	Start(to ident.StoreID, l peer.Lane, m peer.Message, payload [][]byte, done func(peer.Message, error))
	Send(to ident.StoreID, l peer.Lane, m peer.Message, payload ...[]byte) bool
}

// Config holds the dependencies of an Endpoint.
type Config struct {
	// Context is canceled when the broker closes.
	Context context.Context
	// Go runs f in a goroutine that the broker waits for. It returns false if the broker is closed.
	Go func(f func()) bool
	// MapError, if not nil, converts the error of a handler that ran in its own goroutine before it is sent.
	MapError func(error) error
}

// Endpoint is one node's end of all methods. It is safe for concurrent use.
type Endpoint struct {
	cfg Config
	// transport is nil on a single-node broker.
	transport Transport
	handlers  [math.MaxUint8 + 1]atomic.Pointer[handler]
	lastCall  atomic.Uint64
	running   cancelableCalls
}

// handler serves one method. serve runs on the connection's reader, and must not block.
type handler struct {
	spec  *Spec
	serve func(from peer.Remote, m peer.Message, reply Reply)
}

// New returns an Endpoint without handlers. Its calls fail with unavailable until Connect.
func New(cfg Config) *Endpoint { return &Endpoint{cfg: cfg} }

// Connect supplies the connections to other nodes. It must not run concurrently with a call.
func (e *Endpoint) Connect(t Transport) { e.transport = t }

// register may run while the node serves requests. It panics if the method has a handler.
func (e *Endpoint) register(s *Spec, serve func(peer.Remote, peer.Message, Reply)) {
	if !e.handlers[s.Number].CompareAndSwap(nil, &handler{s, serve}) {
		panic(fmt.Sprintf("rpc: method %d (%s) has two handlers", s.Number, s.Name))
	}
}

// Request passes a request from another node to its handler, like peer.Handler.Request.
func (e *Endpoint) Request(from peer.Remote, m peer.Message, answer func(peer.Message, error)) {
	reply := Reply{e, m.Type, answer}
	switch h := e.handlers[m.Type].Load(); {
	case from.Joining && (h == nil || !h.spec.Joining):
		reply.Fail(status.New(status.ProtocolViolation, "a node must join the cluster before sending other requests"))
	case h == nil:
		reply.Fail(status.New(status.ProtocolViolation, "unexpected peer request type %d", m.Type))
	default:
		h.serve(from, m, reply)
	}
}

// Message handles a one-way message. The only valid kind cancels a call.
func (e *Endpoint) Message(from peer.Remote, m peer.Message) error {
	if m.Type != typeCancel {
		return status.New(status.ProtocolViolation, "unexpected peer message type %d", m.Type)
	}
	e.running.cancel(from.Store, m.Body)
	return nil
}

// Down cancels the cancelable calls of a node whose connection was lost.
func (e *Endpoint) Down(s ident.StoreID) { e.running.cancel(s, nil) }
