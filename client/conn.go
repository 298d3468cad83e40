package client

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// maxMessage bounds the message of a request. A broker ends the connection of
// a client that sends more.
const maxMessage = 64 << 10

// conn is one connection to a broker, from its handshake until it breaks. It
// has three goroutines: the reader hands each frame to the request that it
// answers, the writer sends whatever is waiting in one write, and the watch
// notices when the broker falls silent. When the connection fails, the reader
// tells every request that is left.
type conn struct {
	nc     net.Conn
	reader *wire.Reader
	ear    *ear
	out    outbox
	// addrs are those of its broker, as far as they are known.
	addrs []string
	// level is the newest one of requests that the broker knows.
	level uint32
	// learn gets what the broker tells of its cluster.
	learn func(*quirev1.Brokers)
	// doubted is called when others may know better whether the broker can serve.
	doubted func()
	// slots has one token for each request in flight, at most as many as the
	// broker allows.
	slots chan struct{}
	// ended is closed when no more requests are taken.
	ended chan struct{}
	// asked has a token when the watch has something to do.
	asked chan struct{}
	// lent has a token while a caller may read, see lend: nil, or why the connection ends. recall has one when the reader is
	// to take that back.
	lent        chan error
	recall      chan struct{}
	interrupter interrupter
	// spare is the reply of a call that has ended.
	spare atomic.Pointer[reply]

	mu      sync.Mutex
	waiting map[uint64]*request
	lastID  uint64
	crowded bool // the last request found others in flight
	lone    int  // calls in a row that found none
	watched bool // the watch need not be woken
	beats   int  // of the watch
	refused refusals
	cause   error // why the connection ended, the first reason
}

// request is one that waits for an answer.
type request struct {
	handler
	// sent says that the broker may have the whole frame. The outbox sets it.
	sent bool
	// began and due are the beats in which it was made, and in which its answer should come.
	began, due int
}

// handler gets what comes back for a request. The methods are called by whoever
// reads the connection, one after the other, and must not block.
type handler interface {
	// answer takes a frame and says whether it was the last one. The frame's
	// message is valid during the call, its payload for ever. An error says
	// that the frame makes no sense; it ends the connection.
	answer(f wire.Frame) (last bool, err error)
	// fail says that no more frames come: err is the broker's refusal or a
	// *brokenError.
	fail(err error)
}

// newConn makes a connection of one that has shaken hands.
func newConn(g *greeted, l *link) *conn {
	inFlight := int(min(g.hello.MaxInFlight, wire.MaxInFlight))
	if inFlight == 0 {
		inFlight = wire.MaxInFlight
	}
	cn := &conn{
		nc:          g.nc,
		reader:      g.reader,
		ear:         g.ear,
		addrs:       []string{g.addr, g.hello.GetBrokers().GetSelf()},
		level:       g.hello.Level,
		learn:       l.learn,
		slots:       make(chan struct{}, inFlight),
		ended:       make(chan struct{}),
		asked:       make(chan struct{}, 1),
		lent:        make(chan error, 1),
		recall:      make(chan struct{}, 1),
		interrupter: interrupter{acted: make(chan struct{}, 1)},
		waiting:     make(map[uint64]*request),
		lastID:      helloID,
		watched:     !g.hello.Pings, // a broker that knows no pings may be silent
	}
	cn.doubted = func() { l.tasks.Go(func() { l.inquire(cn) }) }
	cn.out.init(g.nc)
	return cn
}

// run serves the connection until it breaks or ctx ends.
func (cn *conn) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { cn.end(closedError("client")) })
	defer stop()
	written := make(chan struct{})
	go cn.write(written)
	var watch sync.WaitGroup
	watch.Go(cn.watch)
	cn.read(written)
	watch.Wait()
}

// broken says whether the connection takes no more requests.
func (cn *conn) broken() bool {
	select {
	case <-cn.ended:
		return true
	default:
		return false
	}
}

// end stops the connection for the given cause. Both goroutines notice.
func (cn *conn) end(cause error) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.cause != nil {
		return
	}
	cn.cause = cause
	close(cn.ended)
	_ = transport.Cut(cn.nc)
}

// start sends a request whose answers go to h. It waits while too many
// requests are in flight or too much waits to be sent. After an error nothing
// was sent and h hears nothing; a *brokenError says that another connection
// may do. The payload must not change until h has heard the end.
func (cn *conn) start(
	ctx context.Context, typ wire.Type, msg wire.Message, payload []byte, h handler,
) (id uint64, err error) {
	if ctx.Err() != nil {
		return 0, contextError(ctx, "sending a request")
	}
	if n := msg.SizeVT(); n > maxMessage {
		return 0, status.New(status.FrameTooLarge,
			"the names and cursors of a request have %d bytes, at most %d", n, maxMessage)
	}
	select {
	case cn.slots <- struct{}{}:
	default: // the usual case costs less by itself
		select {
		case cn.slots <- struct{}{}:
		case <-cn.ended:
			return 0, cn.brokenBy(false)
		case <-ctx.Done():
			return 0, contextError(ctx, "waiting for one of the requests in flight to end")
		}
	}
	if err := cn.out.hold(ctx, cn.ended, len(payload)); err != nil {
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
	r := &request{handler: h, began: cn.beats, due: cn.beats + patienceWith(typ, msg)}
	// Callers that were answered together ask again together, and share a write.
	alone := len(cn.waiting) == 0 && !cn.crowded
	cn.crowded = len(cn.waiting) > 0
	cn.countLone(h)
	// Within the lock, so that frames are sent in the order of their ids.
	if err := cn.out.put(typ, id, msg, payload, r, len(payload), alone); err != nil {
		<-cn.slots
		return 0, err
	}
	cn.lastID, cn.waiting[id] = id, r
	if !cn.watched {
		cn.watched = true
		signal(cn.asked)
	}
	return id, nil
}

// tell sends a small frame that concerns the request id and has no answer of
// its own. On a broken connection it does nothing.
func (cn *conn) tell(typ wire.Type, id uint64, msg wire.Message) {
	if !cn.broken() {
		_ = cn.out.put(typ, id, msg, nil, nil, 0, false) // it fails for large messages only
	}
}

// cancel asks the broker to end the request id early. Its handler still hears
// the end.
func (cn *conn) cancel(id uint64) { cn.tell(wire.TypeCancel, id, &quirev1.Cancel{}) }

func (cn *conn) brokenBy(sent bool) *brokenError {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return &brokenError{cause: cn.cause, sent: sent}
}

// write sends what the outbox has until the connection ends.
func (cn *conn) write(written chan<- struct{}) {
	defer close(written)
	for {
		select {
		case <-cn.out.wake:
			runtime.Gosched() // who is about to ask comes along
			if err := cn.out.flush(cn.nc); err != nil {
				cn.end(err)
				return
			}
		case <-cn.ended:
			return
		}
	}
}

// read hands out answers until the connection ends, then waits for the writer,
// so that it is settled what was sent, and fails what is left.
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

// goodbyeError is how a broker ends a connection in order: it has answered all
// requests that it began, and those without an answer had no effect.
type goodbyeError struct{ error }

func (e *goodbyeError) Unwrap() error { return e.error }

func (cn *conn) dispatch(f wire.Frame) error {
	cn.mu.Lock()
	r, known := cn.waiting[f.ID], f.ID <= cn.lastID
	if r != nil && f.Type != wire.TypeError {
		cn.refused = refusals{served: cn.beats}
	}
	cn.mu.Unlock()
	switch {
	case f.Type == wire.TypeError:
		return cn.refuse(f, r)
	case f.Type == wire.TypePingResponse:
		return nil // that it came is all it says
	case f.Type == wire.TypeBrokers:
		var m quirev1.Brokers
		if err := f.Unmarshal(&m); err != nil {
			return err
		}
		cn.learn(&m)
		return nil
	case r != nil:
		last, err := r.answer(f)
		if last && err == nil {
			cn.forget(f.ID)
		}
		return err
	case !known || f.ID == 0:
		return status.New(status.ProtocolViolation, "the broker answered request %d, which was not made", f.ID)
	}
	// The answer of a request crossed its end on the way.
	return nil
}

// refuse hands out an Error, which ends the request r, or the connection.
func (cn *conn) refuse(f wire.Frame, r *request) error {
	err := refused(f)
	switch {
	case f.ID == 0 && status.CodeOf(err) == status.Unavailable:
		return &goodbyeError{err}
	case f.ID == 0:
		return err
	case r != nil:
		cn.mu.Lock()
		cn.refused.note(err, r.began, cn.beats)
		cn.mu.Unlock()
		cn.forget(f.ID)
		r.fail(err)
	}
	return nil
}

// forget frees the place of a request that has ended.
func (cn *conn) forget(id uint64) {
	cn.mu.Lock()
	delete(cn.waiting, id)
	cn.mu.Unlock()
	<-cn.slots
}

// refused is the error that an Error frame carries.
func refused(f wire.Frame) error {
	var e quirev1.Error
	if err := f.Unmarshal(&e); err != nil {
		return err
	}
	if len(e.Cuts) > 0 {
		return &movedError{wire.StatusError(&e), e.Cuts}
	}
	return wire.StatusError(&e)
}

// expect checks the type of an answer and decodes its message.
func expect(f wire.Frame, typ wire.Type, into wire.Message) error {
	if f.Type != typ {
		return status.New(status.ProtocolViolation, "the broker answered with %v instead of %v", f.Type, typ)
	}
	return f.Unmarshal(into)
}
