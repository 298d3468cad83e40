package peer

import (
	"bufio"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/stage"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

// readBuffer is the size of the read buffer. Larger payloads bypass it.
const readBuffer = 32 << 10

// conn is a mutually authenticated connection, read by run. The side that dialed sends messages and requests,
// and the other side sends responses.
type conn struct {
	mesh    *Mesh
	node    *node
	lane    Lane
	remote  Remote
	cluster ident.Incarnation // the cluster ID that the other side presented
	dialed  bool
	nc      net.Conn
	in      io.Reader // reads nc
	out     outbox
	ended   chan struct{} // closed when run has returned
	proven  provenSecrets

	heard atomic.Int64 // time of the last receive, on a clock that excludes process pauses
	// sentBytes is the total number of bytes that had been queued for sending at the last keepalive check that
	// saw activity, and sentAt is the time of that check. Only Mesh.watch uses them.
	sentBytes uint64
	sentAt    time.Duration

	mu    sync.Mutex
	cause error            // the first error that closed the connection
	calls map[uint64]*call // nil once the connection has ended
	last  uint64           // the last allocated call ID
}

func (m *Mesh) newConn(n *node, nc net.Conn, lane Lane, theirs *hello, dialed bool) *conn {
	c := &conn{
		mesh: m, node: n, lane: lane, remote: theirs.Remote, cluster: theirs.cluster, dialed: dialed, nc: nc,
		in: eventloop.ReaderOf(nc), ended: make(chan struct{}), calls: map[uint64]*call{},
	}
	c.proven.authentication = theirs.auth
	c.out.nc, c.out.socket = nc, eventloop.TryWriterOf(nc)
	c.out.limit = uint64([lanes]int{m.cfg.SmallBytes, m.cfg.BulkBytes}[lane])
	c.out.heard, c.out.count, c.out.onError = &n.heard, &m.metrics.lanes[lane], c.abort
	c.out.idle.L = &c.out.mu
	c.markReceived()
	return c
}

// Read implements io.Reader and records the time of the last receive.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.in.Read(b)
	if n > 0 {
		c.markReceived()
		c.out.count.receivedBytes.Add(float64(n))
	}
	return n, err
}

func (c *conn) markReceived() {
	now := int64(c.mesh.clock.now())
	c.heard.Store(now)
	c.node.heard.Store(now)
}

// run reads and dispatches frames until the connection ends, and then fails all pending calls.
func (c *conn) run() {
	defer close(c.ended)
	c.mesh.begin(c)
	defer c.mesh.finish(c)
	c.checkSecrets()
	stage.PeerReader.Enter()
	c.abort(c.readFrames())
	written := c.out.waitIdle()
	c.mu.Lock()
	left := c.calls
	c.calls = nil
	c.mu.Unlock()
	for _, k := range left {
		c.node.calls.Add(-1)
		k.done(Message{}, c.lost(k.end > 0 && k.end <= written))
	}
}

// abort closes the connection, which stops its reader and writer. Only the first cause is kept.
func (c *conn) abort(cause error) {
	c.mu.Lock()
	if c.cause == nil {
		c.cause = cause
	}
	c.mu.Unlock()
	c.out.kill()
	_ = eventloop.Abort(c.nc)
}

// closeCause returns the first error that closed the connection.
func (c *conn) closeCause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

// lost returns the error for a call whose connection broke. If the request was completely sent, its outcome is
// unknown.
func (c *conn) lost(sent bool) error {
	if sent {
		return status.New(status.Unknown, "lost the connection to node %s before it responded: %v", c.remote.Name, c.closeCause())
	}
	return status.New(status.Unavailable, "lost the connection to node %s: %v", c.remote.Name, c.closeCause())
}

// readFrames reads and dispatches frames until that fails.
func (c *conn) readFrames() error {
	r := bufio.NewReaderSize(c, readBuffer)
	for rate := (frameRate{}); ; {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		busy := c.suitsLoop(&f) && rate.add(f.size()+r.Buffered(), time.Duration(c.heard.Load()))
		if f.kind == request && c.lane == Bulk && hasFrame(r) {
			err = c.dispatchCoalesced(f, r)
		} else {
			err = c.dispatch(&f)
		}
		if err == nil && busy {
			err, rate = c.runInLoop(r), frameRate{}
		}
		if err != nil {
			return err
		}
	}
}

// dispatchCoalesced is like dispatchBuffered, but runs inside one call of Config.Coalesce, so that the frames can share
// work such as a disk sync.
func (c *conn) dispatchCoalesced(f frame, r *bufio.Reader) (err error) {
	c.mesh.cfg.Coalesce(func() { err = c.dispatchBuffered(f, r) })
	return err
}

// dispatchBuffered dispatches f and the already buffered frames that follow it.
func (c *conn) dispatchBuffered(f frame, r *bufio.Reader) (err error) {
	for err = c.dispatch(&f); err == nil && hasFrame(r); {
		if f, err = readFrame(r); err == nil {
			err = c.dispatch(&f)
		}
	}
	return err
}

func (c *conn) dispatch(f *frame) error {
	if f.kind != ping {
		c.out.count.received.Inc()
	}
	switch {
	case f.kind == ping:
		c.recordProofs(f.Body)
	case c.dialed && (f.kind == response || f.kind == rejection):
		// There is no pending call if the caller has timed out or canceled.
		if k := c.forget(f.id); k != nil {
			k.done(decodeResponse(f))
		}
	case !c.dialed && f.kind == request:
		id := f.id
		c.mesh.cfg.Handler.Request(c.remote, f.Message, func(m Message, err error) { c.respond(id, m, err) })
	case !c.dialed && f.kind == message && !c.remote.Joining:
		c.mesh.cfg.Handler.Message(c.remote, f.Message)
	default:
		return status.New(status.ProtocolViolation, "node %s sent an unexpected frame of kind %d", c.remote.Name, f.kind)
	}
	return nil
}

// check closes the connection if it has been silent for too long or its secret was dropped, and sends a ping if it is idle.
func (c *conn) check(now time.Duration) {
	if silent := now - time.Duration(c.heard.Load()); silent >= c.mesh.cfg.MaxSilence {
		c.abort(status.New(status.Unavailable, "received nothing from node %s for %v", c.remote.Name, silent))
		return
	}
	c.checkSecrets()
	every := c.mesh.cfg.PingEvery
	// One connection in each direction is enough to show that this node is alive. The others need pings only to stay
	// open. In an idle cluster, pings on the inbound connections would be a quarter of all frames.
	if c.lane == Bulk || !c.dialed && c.node.out[Small].Load() != nil {
		every *= 4
	}
	n, waiting := c.out.sent()
	if n != c.sentBytes || waiting {
		c.sentBytes, c.sentAt = n, now
	} else if now-c.sentAt >= every {
		_ = c.out.add(&frame{kind: ping}, nil, nil) // a broken connection needs no ping
	}
}
