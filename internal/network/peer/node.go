package peer

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

const (
	// minPause and maxPause bound the exponential backoff between dial attempts.
	minPause = 10 * time.Millisecond
	maxPause = 500 * time.Millisecond
	// dialTimeout limits a dial to an unresponsive host. It is short so that a host that comes back is detected
	// quickly.
	dialTimeout = time.Second
	// goneSilence is the minimum time without contact that is reported for a node that refuses connections. Its
	// process has evidently exited, so overstating the time speeds up failure detection.
	goneSilence = 2 * time.Second
	// goneRefusals is the number of consecutive refused dials after which a node's process is considered gone.
	goneRefusals = 2
)

// node is the connection state for one remote node.
type node struct {
	mesh  *Mesh
	store ident.StoreID

	heard   atomic.Int64 // time of the last receive, on a clock that excludes process pauses
	refused atomic.Int64 // consecutive dials that failed with ECONNREFUSED
	open    atomic.Int64 // open connections, inbound and outbound
	calls   atomic.Int64 // calls in flight
	// out holds the outbound connections, by lane.
	out [lanes]atomic.Pointer[conn]
	// lastErr is the reason why the node is unreachable, or nil.
	lastErr atomic.Pointer[error]

	// Mesh.mu guards the remaining fields. The array named in holds the node's inbound connections, one per
	// lane (small or bulk). generation counts the attempts to register an inbound connection, so that only the
	// newest attempt succeeds.
	in         [lanes]*conn
	generation [lanes]uint64
	addr       string             // dial address; empty if the node is not dialed
	stop       context.CancelFunc // stops dialLoop
	dialDone   chan struct{}      // closed when dialLoop has returned
}

func (m *Mesh) newNode(s ident.StoreID) *node {
	n := &node{mesh: m, store: s}
	n.heard.Store(int64(m.clock.now()))
	return n
}

// silence returns the time since the last receive from the node. If the node refuses dials and has no open
// connection, its process is gone, so silence returns at least goneSilence to speed up failure detection.
func (n *node) silence() time.Duration {
	d := n.mesh.clock.now() - time.Duration(n.heard.Load())
	if n.refused.Load() >= goneRefusals && n.open.Load() == 0 {
		return max(d, goneSilence)
	}
	return d
}

// dialLoop keeps the node connected until ctx is done. It retries with backoff, but redials immediately after a
// session that lasted at least maxPause.
func (n *node) dialLoop(ctx context.Context, addr string) {
	var pause time.Duration
	for {
		began := n.mesh.clock.now()
		err := n.session(ctx, addr)
		if ctx.Err() != nil {
			return
		}
		n.reportFailure(addr, err)
		if n.mesh.clock.now()-began >= maxPause {
			pause = 0
			continue
		}
		pause = backoff.Policy{Min: minPause, Max: maxPause}.Next(pause)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// reportFailure records and logs a connection failure. Consecutive failures with the same code are logged at
// debug level.
func (n *node) reportFailure(addr string, err error) {
	n.mesh.cfg.Refused(err)
	log := n.mesh.cfg.Log.Warn
	if last := n.lastErr.Swap(&err); last != nil && status.CodeOf(*last) == status.CodeOf(err) {
		log = n.mesh.cfg.Log.Debug
	}
	log("cannot connect to peer", "address", addr, "store", n.store.String(), "error", err)
}

// session opens both connections to the node, for small and for bulk messages, and serves them until one
// breaks.
func (n *node) session(ctx context.Context, addr string) error {
	small, err := n.connect(ctx, addr, Small)
	if err != nil {
		return err
	}
	bulk, err := n.connect(ctx, addr, Bulk)
	if err == nil && bulk.remote.Process != small.remote.Process {
		_ = bulk.nc.Close()
		err = status.New(status.Unavailable, "node %s restarted", bulk.remote.Name)
	}
	if err != nil {
		_ = small.nc.Close()
		return err
	}
	m, both := n.mesh, [lanes]*conn{small, bulk}
	var readers sync.WaitGroup
	for l, c := range both {
		n.out[l].Store(c)
		end := context.AfterFunc(ctx, func() { c.abort(errClosed) })
		defer end()
	}
	n.lastErr.Store(nil)
	m.cfg.Log.Info("connected to peer", "address", addr, "name", small.remote.Name, "store", n.store.String())
	m.cfg.Handler.Up(small.remote)
	readers.Go(func() {
		bulk.run()
		small.abort(bulk.closeCause())
	})
	small.run()
	bulk.abort(small.closeCause())
	readers.Wait()
	for l := range both {
		n.out[l].Store(nil)
	}
	m.cfg.Handler.Down(n.store)
	return small.closeCause()
}

// connect dials the node with each of this node's secrets, until one is not rejected. The caller must run the returned
// connection.
func (n *node) connect(ctx context.Context, addr string, l Lane) (c *conn, err error) {
	err = errSecret
	for _, secret := range n.mesh.cfg.Keyring.Secrets() {
		if c, err = n.connectWith(ctx, addr, l, secret); status.CodeOf(err) != status.Unauthorized {
			break
		}
	}
	return c, err
}

// connectWith dials the node and performs the handshake with one secret.
func (n *node) connectWith(ctx context.Context, addr string, l Lane, secret []byte) (*conn, error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	nc, err := n.mesh.cfg.Dial(dialing, "tcp", addr)
	if syserr.IsRefused(err) {
		n.refused.Add(1)
	} else {
		n.refused.Store(0)
	}
	if err != nil {
		return nil, status.New(status.Unavailable, "dial %s: %w", addr, noResponse{err})
	}
	nc = eventloop.WrapTCP(nc)
	// A net.Conn has no context, so cancel the handshake by closing the connection.
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	secured, theirs, err := n.mesh.dialerHandshake(nc, l, n.store, secret)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = nc.Close()
		return nil, handshakeError(addr, err)
	}
	return n.mesh.newConn(n, secured, l, theirs, true), nil
}

// handshakeError returns err if it has a status code, and otherwise wraps it as ErrNoResponse.
func handshakeError(addr string, err error) error {
	if errors.As(err, new(*status.Error)) {
		return err // with its wrappers, by which Config.Refused recognizes the errors of Config.Admit
	}
	return status.New(status.Unavailable, "handshake with %s failed: %w", addr, noResponse{err})
}

// ErrNoResponse matches the errors of connections that ended before the other side accepted or rejected the handshake.
var ErrNoResponse = errors.New("no response")

// noResponse marks an error as ErrNoResponse without changing its text.
type noResponse struct{ error }

func (e noResponse) Unwrap() []error { return []error{e.error, ErrNoResponse} }

var (
	errClosed   = status.New(status.Unavailable, "this node closed the connection")
	errReplaced = status.New(status.Unavailable, "the other node reconnected")
)
