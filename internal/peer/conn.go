package peer

import (
	"bufio"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// readBuffer holds small frames. A payload is read past it.
const readBuffer = 32 << 10

// conn is a connection on which both sides have proven who they are. Its reader is
// run; who dialed it sends messages and requests, the other side answers.
type conn struct {
	mesh    *Mesh
	node    *node
	lane    Lane
	remote  Remote
	cluster ident.Incarnation // what the other side says it is
	dialed  bool
	nc      net.Conn
	out     outbox
	ended   chan struct{} // closed when run has ended

	heard atomic.Int64 // when something arrived last, by Mesh.clock
	// spoken is how much was sent when watch saw something new, at spokeAt. They
	// belong to Mesh.watch.
	spoken  uint64
	spokeAt time.Duration

	mu    sync.Mutex
	cause error            // why it ended, the first reason
	calls map[uint64]*call // nil when no more are taken
	last  uint64           // id of a call
}

func (m *Mesh) newConn(n *node, nc net.Conn, lane Lane, theirs *hello, dialed bool) *conn {
	c := &conn{
		mesh: m, node: n, lane: lane, remote: theirs.Remote, cluster: theirs.cluster, dialed: dialed, nc: nc,
		ended: make(chan struct{}), calls: map[uint64]*call{},
	}
	c.out.nc, c.out.socket = nc, transport.SocketOf(nc)
	c.out.limit = uint64([lanes]int{m.cfg.SmallBytes, m.cfg.BulkBytes}[lane])
	c.out.heard, c.out.count, c.out.broke = &n.heard, &m.metrics.lanes[lane], c.cut
	c.out.idle.L = &c.out.mu
	c.hear()
	return c
}

// Read reads from the connection and notes that the other side was heard.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.nc.Read(b)
	if n > 0 {
		c.hear()
		c.out.count.receivedBytes.Add(float64(n))
	}
	return n, err
}

func (c *conn) hear() {
	now := int64(c.mesh.clock.now())
	c.heard.Store(now)
	c.node.heard.Store(now)
}

// run takes frames until the connection ends. All calls on it have ended then.
func (c *conn) run() {
	defer close(c.ended)
	c.mesh.begin(c)
	defer c.mesh.finish(c)
	r := bufio.NewReaderSize(c, readBuffer)
	for {
		f, err := readFrame(r)
		if err == nil {
			err = c.take(&f)
		}
		if err != nil {
			c.cut(err)
			break
		}
	}
	written := c.out.settle()
	c.mu.Lock()
	left := c.calls
	c.calls = nil
	c.mu.Unlock()
	for _, k := range left {
		c.node.calls.Add(-1)
		k.done(Message{}, c.lost(k.end > 0 && k.end <= written))
	}
}

// cut ends the connection; its reader and writer notice.
func (c *conn) cut(cause error) {
	c.mu.Lock()
	if c.cause == nil {
		c.cause = cause
	}
	c.mu.Unlock()
	c.out.kill()
	_ = transport.Cut(c.nc)
}

// why is the first reason for the end.
func (c *conn) why() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

// lost is what a call is told that the connection did not survive.
func (c *conn) lost(sent bool) error {
	if sent {
		return status.New(status.Unknown, "the connection to node %s broke before it answered: %v", c.remote.Name, c.why())
	}
	return status.New(status.Unavailable, "the connection to node %s broke: %v", c.remote.Name, c.why())
}

func (c *conn) take(f *frame) error {
	if f.kind != ping {
		c.out.count.received.Inc()
	}
	switch {
	case f.kind == ping:
	case c.dialed && (f.kind == answer || f.kind == refusal):
		// One that is not waited for was given up.
		if k := c.forget(f.id); k != nil {
			k.done(answered(f))
		}
	case !c.dialed && f.kind == request:
		id := f.id
		c.mesh.cfg.Handler.Request(c.remote, f.Message, func(m Message, err error) { c.answer(id, m, err) })
	case !c.dialed && f.kind == message && !c.remote.Joining:
		c.mesh.cfg.Handler.Message(c.remote, f.Message)
	default:
		return status.New(status.ProtocolViolation, "node %s sent a frame of kind %d, which is not its part", c.remote.Name, f.kind)
	}
	return nil
}

// check pings if nothing else was sent for a while, and cuts a silent connection.
func (c *conn) check(now time.Duration) {
	if silent := now - time.Duration(c.heard.Load()); silent >= c.mesh.cfg.MaxSilence {
		c.cut(status.New(status.Unavailable, "nothing came from node %s for %v", c.remote.Name, silent))
		return
	}
	every := c.mesh.cfg.PingEvery
	if c.lane == Bulk {
		every *= 4
	}
	n, waiting := c.out.sent()
	if n != c.spoken || waiting {
		c.spoken, c.spokeAt = n, now
	} else if now-c.spokeAt >= every {
		_ = c.out.add(&frame{kind: ping}, nil, nil) // a connection that is broken needs none
	}
}
