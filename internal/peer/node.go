package peer

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

const (
	// The pauses between attempts to reach a node.
	minPause = 10 * time.Millisecond
	maxPause = 500 * time.Millisecond
	// dialTimeout is how long a machine that says nothing may take to accept. It is
	// short, so that one that comes back is found soon.
	dialTimeout = time.Second
	// goneSilence is reported of a node whose process is gone.
	goneSilence = 2 * time.Second
	// goneRefusals is after how many refused connections in a row it is.
	goneRefusals = 2
)

// node is another node.
type node struct {
	mesh  *Mesh
	store ident.StoreID

	heard   atomic.Int64 // when something arrived last from it, by Mesh.clock
	refused atomic.Int64 // attempts to reach it that were refused in a row
	open    atomic.Int64 // connections with it, whoever dialed
	calls   atomic.Int64 // that wait for their answers
	// out are the connections that this node dialed.
	out [lanes]atomic.Pointer[conn]
	// trouble is why it cannot be reached.
	trouble atomic.Pointer[error]

	// The rest belongs to Mesh.mu. in are the connections that it dialed, turn counts
	// those that wanted to be.
	in   [lanes]*conn
	turn [lanes]uint64
	addr string             // where it is dialed, empty if it is not
	stop context.CancelFunc // ends keep
	kept chan struct{}      // closed when keep has ended
}

func (m *Mesh) newNode(s ident.StoreID) *node {
	n := &node{mesh: m, store: s}
	n.heard.Store(int64(m.clock.now()))
	return n
}

// silence is for how long nothing was heard. A process that is gone refuses
// connections and has none; whoever asks need not wait for the time to pass.
func (n *node) silence() time.Duration {
	d := n.mesh.clock.now() - time.Duration(n.heard.Load())
	if n.refused.Load() >= goneRefusals && n.open.Load() == 0 {
		return max(d, goneSilence)
	}
	return d
}

// keep keeps the node connected until ctx ends. What has stood for a while and breaks
// is dialed again at once.
func (n *node) keep(ctx context.Context, addr string) {
	var pause time.Duration
	for {
		began := n.mesh.clock.now()
		err := n.session(ctx, addr)
		if ctx.Err() != nil {
			return
		}
		n.complain(addr, err)
		if n.mesh.clock.now()-began >= maxPause {
			pause = 0
			continue
		}
		pause = min(max(2*pause, minPause), maxPause)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// complain tells of trouble once for each kind of it.
func (n *node) complain(addr string, err error) {
	n.mesh.cfg.Refused(err)
	log := n.mesh.cfg.Log.Warn
	if last := n.trouble.Swap(&err); last != nil && status.CodeOf(*last) == status.CodeOf(err) {
		log = n.mesh.cfg.Log.Debug
	}
	log("no connection to a node", "address", addr, "store", n.store.String(), "error", err)
}

// session connects both lanes and serves them until one breaks.
func (n *node) session(ctx context.Context, addr string) error {
	small, err := n.connect(ctx, addr, Small)
	if err != nil {
		return err
	}
	bulk, err := n.connect(ctx, addr, Bulk)
	if err == nil && bulk.remote.Process != small.remote.Process {
		_ = bulk.nc.Close()
		err = status.New(status.Unavailable, "node %s started again", bulk.remote.Name)
	}
	if err != nil {
		_ = small.nc.Close()
		return err
	}
	m, both := n.mesh, [lanes]*conn{small, bulk}
	var readers sync.WaitGroup
	for l, c := range both {
		n.out[l].Store(c)
		end := context.AfterFunc(ctx, func() { c.cut(errClosed) })
		defer end()
	}
	n.trouble.Store(nil)
	m.cfg.Log.Info("connected to a node", "address", addr, "name", small.remote.Name, "store", n.store.String())
	m.cfg.Handler.Up(small.remote)
	readers.Go(func() {
		bulk.run()
		small.cut(bulk.why())
	})
	small.run()
	bulk.cut(small.why())
	readers.Wait()
	for l := range both {
		n.out[l].Store(nil)
	}
	m.cfg.Handler.Down(n.store)
	return small.why()
}

// connect dials the node and shakes hands. The connection is not yet run.
func (n *node) connect(ctx context.Context, addr string, l Lane) (*conn, error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	nc, err := n.mesh.cfg.Dial(dialing, "tcp", addr)
	if errors.Is(err, syscall.ECONNREFUSED) {
		n.refused.Add(1)
	} else {
		n.refused.Store(0)
	}
	if err != nil {
		return nil, status.New(status.Unavailable, "dial %s: %w", addr, noResponse{err})
	}
	// A connection knows no context: what ends a handshake early is to close it.
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	secured, theirs, err := n.mesh.greet(nc, l, n.store)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = nc.Close()
		return nil, broken(addr, err)
	}
	return n.mesh.newConn(n, secured, l, theirs, true), nil
}

// broken is the error of a handshake: what the other side said, or that it did not.
func broken(addr string, err error) error {
	var e *status.Error
	if errors.As(err, &e) {
		return e
	}
	return status.New(status.Unavailable, "no node at %s: %w", addr, noResponse{err})
}

// ErrNoResponse matches the errors of connections that ended before the other side accepted or rejected the handshake.
var ErrNoResponse = errors.New("no response")

// noResponse marks an error as ErrNoResponse without changing its text.
type noResponse struct{ error }

func (e noResponse) Unwrap() []error { return []error{e.error, ErrNoResponse} }

var (
	errClosed   = status.New(status.Unavailable, "this node let go of the connection")
	errReplaced = status.New(status.Unavailable, "the other node connected again")
)
