package client

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

// maxMessage is the maximum size of a request message, excluding its payload. The broker closes the connection
// if it is exceeded.
const maxMessage = 64 << 10

// conn is a single multiplexed connection to a broker. It is not reused after a failure.
//
// It runs three goroutines. The reader dispatches each frame to the handler of its request. The writer
// coalesces queued frames into one write. The watchdog detects an unresponsive broker. When the connection
// fails, the reader fails all outstanding requests.
type conn struct {
	nc       net.Conn
	reader   *wire.Reader
	activity *activityReader
	out      outbox
	// addrs holds the dialed and the advertised address of the broker.
	addrs []string
	// level is the highest feature level that the broker supports.
	level feature.Level
	// node and cluster identify the broker. node is empty if the broker sends no routes.
	node, cluster string
	// route is the node that this connection was opened to reach. It is nil unless the connection is a route; see router.
	route *routeNode
	// learnRoute is called with each route that the broker sends.
	learnRoute func(*conn, *quirev1.Route)
	// silent is set while the broker of a route leaves a ping unanswered, and probing while the cluster is asked about it.
	silent, probing atomic.Bool
	// longPolls counts the long polls on a route.
	longPolls atomic.Int32
	// learn is called with the broker addresses that the broker advertises.
	learn func(*quirev1.Brokers)
	// onSuspect is called when the broker may be partitioned from its cluster.
	onSuspect func()
	// degraded is set while the broker advises its clients to move to another one.
	degraded atomic.Bool
	// slots is a semaphore that enforces the broker's limit on requests in flight.
	slots chan struct{}
	// ended is closed when the connection stops accepting requests.
	ended chan struct{}
	// wakeWatchdog signals the watchdog that a request is outstanding.
	wakeWatchdog chan struct{}
	// lent is a channel that holds a token granting the right to read from the connection. It is used while
	// callers read their own responses, in place of the reader goroutine (see lend). The token's value is nil,
	// or the error that ends the connection. recall signals the reader goroutine to take the token back.
	lent        chan error
	recall      chan struct{}
	interrupter interrupter
	// spare caches one unused response handler, so that the next call need not allocate one.
	spare atomic.Pointer[reply]

	mu         sync.Mutex
	waiting    map[uint64]*request
	lastID     uint64
	overlapped bool // the last request overlapped with others
	lone       int  // consecutive calls that overlapped with no other request
	watched    bool // the watchdog is running or disabled, and needs no wakeup
	ticks      int  // watchdog ticks so far
	rejections rejectionStreak
	cause      error // the first error that ended the connection
}

// request is an outstanding request on a conn.
type request struct {
	handler
	// sent indicates that the broker may have received the request's whole frame. It is set when the frame is
	// written to the socket.
	sent bool
	// once is a copy of reply.once, which may be reused before the request is unregistered.
	once bool
	// began is the time at which the request started, and due the time by which its response is expected. Both
	// are counted in ticks of the connection's watchdog timer.
	began, due int
}

// handler receives the responses to a request. Its methods are called sequentially by the goroutine that reads
// the connection, and must not block.
type handler interface {
	// handleFrame processes a response frame and reports whether it was the last one. The frame's message is
	// valid only during the call, but its payload may be retained. An error means that the frame is invalid,
	// and closes the connection.
	handleFrame(f wire.Frame) (last bool, err error)
	// fail ends the request with err, which is either the broker's error or a *brokenError. No more frames
	// follow.
	fail(err error)
}

// newConn returns a conn for a connection that has completed the handshake.
func newConn(g *dialedConn, l *link) *conn {
	inFlight := int(min(g.hello.MaxInFlight, wire.MaxInFlight))
	if inFlight == 0 {
		inFlight = wire.MaxInFlight
	}
	cn := &conn{
		nc:           g.nc,
		reader:       g.reader,
		activity:     g.activity,
		addrs:        []string{g.addr, g.hello.GetBrokers().GetSelf()},
		level:        feature.Level(g.hello.Level),
		node:         g.hello.Node,
		cluster:      g.hello.GetBrokers().GetCluster(),
		learn:        l.learn,
		learnRoute:   l.learnRoute,
		slots:        make(chan struct{}, inFlight),
		ended:        make(chan struct{}),
		wakeWatchdog: make(chan struct{}, 1),
		lent:         make(chan error, 1),
		recall:       make(chan struct{}, 1),
		interrupter:  interrupter{acted: make(chan struct{}, 1)},
		waiting:      make(map[uint64]*request),
		lastID:       helloID,
		watched:      !g.hello.Pings, // without ping support, silence does not indicate a failure
	}
	cn.onSuspect = func() { l.tasks.Go(func() { l.probe(cn) }) }
	cn.degraded.Store(g.degraded())
	cn.out.init(g.nc)
	return cn
}

func (cn *conn) dialedAddr() string     { return cn.addrs[0] }
func (cn *conn) advertisedAddr() string { return cn.addrs[1] }

// run serves the connection until it fails or ctx is done.
func (cn *conn) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { cn.end(closedError("client")) })
	defer stop()
	written := make(chan struct{})
	go cn.write(written)
	var watch sync.WaitGroup
	watch.Go(cn.watchdog)
	cn.read(written)
	watch.Wait()
}

// broken reports whether the connection has stopped accepting requests.
func (cn *conn) broken() bool {
	select {
	case <-cn.ended:
		return true
	default:
		return false
	}
}

// end closes the connection, which stops its goroutines. Only the first cause is recorded.
func (cn *conn) end(cause error) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	cn.endLocked(cause)
}

// endLocked is like end for a caller that holds cn.mu.
func (cn *conn) endLocked(cause error) {
	if cn.cause != nil {
		return
	}
	cn.cause = cause
	close(cn.ended)
	_ = eventloop.Abort(cn.nc)
}

// start sends a request and registers h for its responses. It blocks while too many requests are in flight or
// the outbox is full. The payload must not be modified until h has received the last frame or an error.
//
// If start returns an error, nothing was sent and h is not called. After a *brokenError the caller may retry on
// another connection.
func (cn *conn) start(
	ctx context.Context, typ wire.Type, msg wire.Message, payload []byte, h handler,
) (id uint64, err error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx, "sending a request")
	}
	if n := msg.SizeVT(); n > maxMessage {
		return 0, status.New(status.FrameTooLarge,
			"request is too large: it has %d bytes without its records, and the limit is %d", n, maxMessage)
	}
	select {
	case cn.slots <- struct{}{}:
	default:
		// The connection has its maximum number of requests in flight, so block until one ends. The
		// non-blocking attempt comes first because it is cheaper in the common case.
		select {
		case cn.slots <- struct{}{}:
		case <-cn.ended:
			return 0, cn.brokenBy(false)
		case <-ctx.Done():
			return 0, contextError(ctx, "waiting for a free request slot")
		}
	}
	if err := cn.out.reserve(ctx, cn.ended, len(payload)); err != nil {
		<-cn.slots
		if ctx.Err() != nil {
			return 0, err
		}
		return 0, cn.brokenBy(false)
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.cause != nil {
		<-cn.slots
		return 0, &brokenError{cause: cn.cause}
	}
	id = cn.lastID + 1
	r := &request{handler: h, began: cn.ticks, due: cn.ticks + expectedWaitTicks(msg)}
	if call, ok := h.(*reply); ok {
		r.once = call.once
	}
	// If the previous request overlapped with others, more requests are likely to follow at once. Leave this
	// frame to the writer goroutine in that case, so that they can share one socket write.
	alone := len(cn.waiting) == 0 && !cn.overlapped
	cn.overlapped = len(cn.waiting) > 0
	cn.countLone(h)
	// Enqueue under the lock, so that frames are sent in ID order.
	if err := cn.out.put(typ, id, msg, payload, r, len(payload), alone); err != nil {
		<-cn.slots
		return 0, err
	}
	cn.lastID, cn.waiting[id] = id, r
	if !cn.watched {
		cn.watched = true
		signal(cn.wakeWatchdog)
	}
	return id, nil
}

// sendControl sends a small control frame for request id without waiting for a response. It does nothing on a
// broken connection.
func (cn *conn) sendControl(typ wire.Type, id uint64, msg wire.Message) {
	if !cn.broken() {
		_ = cn.out.put(typ, id, msg, nil, nil, 0, false) // fails only for oversized messages
	}
}

// cancel asks the broker to end request id early. The handler still receives the final frame or error.
func (cn *conn) cancel(id uint64) { cn.sendControl(wire.TypeCancel, id, &quirev1.Cancel{}) }

func (cn *conn) brokenBy(sent bool) *brokenError {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return &brokenError{cause: cn.cause, sent: sent}
}

// write is the connection's writer goroutine. It sends the queued frames until the connection ends.
func (cn *conn) write(written chan<- struct{}) {
	defer close(written)
	for {
		select {
		case <-cn.out.wake:
			runtime.Gosched() // let runnable callers add their requests to this write
			if err := cn.out.flush(cn.nc); err != nil {
				cn.end(err)
				return
			}
		case <-cn.ended:
			return
		}
	}
}

// read dispatches responses until the connection ends. It then waits for the writer goroutine to exit, so that
// it is known which requests were sent, and fails the outstanding requests.
func (cn *conn) read(written <-chan struct{}) {
	var err error
	for err == nil {
		if err = cn.readFrame(); err == nil {
			err = cn.lend()
		}
	}
	cn.end(err)
	<-written
	cn.mu.Lock()
	left := cn.waiting
	cn.waiting = nil
	cn.mu.Unlock()
	var bye *goodbyeError
	answered := errors.As(err, &bye)
	for _, r := range left {
		r.fail(&brokenError{cause: cn.cause, sent: r.sent && !answered})
	}
}

func (cn *conn) readFrame() error {
	f, err := cn.reader.Next()
	if err != nil {
		return err
	}
	return cn.dispatch(f)
}

// goodbyeError indicates a graceful close by the broker. The broker has responded to every request that it
// started, so requests without a response had no effect.
type goodbyeError struct{ error }

func (e *goodbyeError) Unwrap() error { return e.error }

func (cn *conn) dispatch(f wire.Frame) error {
	cn.mu.Lock()
	r, known := cn.waiting[f.ID], f.ID <= cn.lastID
	if r != nil && f.Type != wire.TypeError {
		cn.rejections = rejectionStreak{served: cn.ticks}
	}
	cn.mu.Unlock()
	switch {
	case f.Type == wire.TypeError:
		return cn.handleError(f, r)
	case f.Type == wire.TypePingResponse:
		// Receiving these bytes has already shown the watchdog that the broker is alive.
		return nil
	case f.Type == wire.TypeBrokers:
		var m quirev1.Brokers
		if err := f.Unmarshal(&m); err != nil {
			return err
		}
		cn.learn(&m)
		if cn.degraded.Store(m.Degraded); m.Degraded {
			cn.onSuspect()
		}
		return nil
	case f.Type == wire.TypeRoute:
		var m quirev1.Route
		if err := f.Unmarshal(&m); err != nil {
			return err
		}
		cn.learnRoute(cn, &m)
		return nil
	case r != nil:
		last, err := r.handleFrame(f)
		if last && err == nil {
			cn.forget(f.ID)
		}
		return err
	case !known || f.ID == 0:
		return status.New(status.ProtocolViolation, "broker sent a response for unknown request ID %d", f.ID)
	}
	// A late response to a request that has already ended.
	return nil
}

// handleError processes an Error frame. It fails the request r or, for ID 0, returns the error that ends the
// connection.
func (cn *conn) handleError(f wire.Frame, r *request) error {
	err := decodeError(f)
	switch {
	case f.ID == 0 && status.CodeOf(err) == status.Unavailable:
		return &goodbyeError{err}
	case f.ID == 0:
		return err
	case r != nil:
		cn.mu.Lock()
		cn.rejections.note(err, r.began, cn.ticks)
		cn.mu.Unlock()
		cn.forget(f.ID)
		r.fail(err)
	}
	return nil
}

// forget unregisters a finished request, so that it no longer counts against the limit on requests in flight.
func (cn *conn) forget(id uint64) {
	cn.mu.Lock()
	delete(cn.waiting, id)
	cn.mu.Unlock()
	<-cn.slots
}

// decodeError returns the error carried by an Error frame.
func decodeError(f wire.Frame) error {
	var e quirev1.Error
	if err := f.Unmarshal(&e); err != nil {
		return err
	}
	if len(e.Cuts) > 0 {
		return &movedError{wire.StatusError(&e), e.Cuts, e.Generation}
	}
	return wire.StatusError(&e)
}

// expect checks the type of a response frame and decodes its message.
func expect(f wire.Frame, typ wire.Type, into wire.Message) error {
	if f.Type != typ {
		return status.New(status.ProtocolViolation, "broker sent a response of type %v, expected %v", f.Type, typ)
	}
	return f.Unmarshal(into)
}
