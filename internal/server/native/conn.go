package native

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// conn is a client connection. It has a reader goroutine, a writer goroutine, and one goroutine for each
// request that may block.
type conn struct {
	srv *Server
	nc  net.Conn
	// session is set by the handshake.
	session *api.Session
	// stallConn is the stall-detecting connection underneath TLS, or nil without TLS.
	stallConn *eventloop.StallConn
	reader    *wire.Reader
	decoder   writeKeyDecoder
	out       *outbox
	// produces is the memory budget for incoming writes, and responses is the memory budget for responses that
	// have not been sent yet.
	produces  allowance
	responses allowance
	requests  requests
	topics    chan struct{}  // semaphore for administrative requests
	tasks     sync.WaitGroup // request goroutines
	worker    chan func()    // hands a request to the idle worker; see work
	notices   bool           // the client accepts unsolicited frames
	members   olderMembers
	routes    *routeSchedule // nil unless the client is sent Route frames

	// streak counts consecutive requests of one kind, to decide when the connection joins an event loop that it
	// shares with other connections. coalescing is its membership in that loop while the loop is
	// responsible for flushing the responses to writes, and nil otherwise.
	streak     eventloop.Streak
	coalescing atomic.Pointer[eventloop.Member]
	results    writeResults

	// A connection stops in two stages. stopping is canceled first, when no more requests are read: long polls
	// and subscriptions end, and other requests finish. aborted is canceled when the connection is torn down,
	// which stops everything. Each context's cause gives the reason.
	aborted  context.Context
	abort    context.CancelCauseFunc
	stopping context.Context
	cancel   context.CancelCauseFunc

	deadline sync.Mutex // serializes changes to the read deadline
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{
		srv:       s,
		nc:        nc,
		reader:    wire.NewReader(eventloop.ReaderOf(nc), wire.MaxHandshakeFrame),
		produces:  allowance{membudget.NewSemaphore(s.cfg.ProduceBytes), s.produces},
		responses: allowance{membudget.NewSemaphore(s.cfg.QueuedBytes), s.responses},
		requests:  requests{limit: s.cfg.MaxInFlight},
		topics:    make(chan struct{}, topicRequests),
	}
	c.out = newOutbox(c.responses.release, eventloop.TryWriterOf(nc))
	if c.stallConn = eventloop.StallConnOf(nc); c.stallConn != nil {
		c.stallConn.Tick, c.stallConn.OnStall = min(writeTick, s.cfg.WriteStall), c.checkStall
	}
	c.aborted, c.abort = context.WithCancelCause(s.running)
	c.stopping, c.cancel = context.WithCancelCause(c.aborted)
	return c
}

// run serves the connection. When the reader stops, it waits for the outstanding responses to be written, unless the
// connection is aborted. All of the connection's goroutines have exited by the time the server unregisters it, but on
// an aborted connection, write callbacks may still be pending in the broker.
func (c *conn) run() {
	unwatch := context.AfterFunc(c.aborted, c.abandon)
	var writer sync.WaitGroup
	writer.Go(c.write)
	err := c.handshake()
	if err == nil {
		err = c.readRequests()
	}
	polite := c.reportReadError(err)
	c.stop(cancelCause(err))
	answered := false
	select {
	case <-c.requests.drained():
		answered = true
	case <-c.aborted.Done():
	}
	c.tasks.Wait()
	// This final frame promises the client that requests without a response had no effect.
	if cause := context.Cause(c.stopping); polite && answered && status.CodeOf(cause) == status.Unavailable {
		c.sendError(0, cause)
	}
	c.out.close()
	writer.Wait()
	if polite && c.aborted.Err() == nil {
		linger(c.nc)
	}
	unwatch()
	c.abandon()
	c.abort(err)
	c.srv.forget(c)
}

// abandon drops unwritten responses and closes the socket.
func (c *conn) abandon() {
	c.out.kill()
	_ = eventloop.Abort(c.nc)
}

// stop interrupts the reader and ends long polls and subscriptions.
func (c *conn) stop(cause error) {
	c.cancel(cause)
	c.deadline.Lock()
	defer c.deadline.Unlock()
	_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is already closed
}

// setReadTimeout sets the read deadline to d from now, or clears it if d is 0. It does nothing once the
// connection is stopping, so that it cannot undo stop.
func (c *conn) setReadTimeout(d time.Duration) {
	c.deadline.Lock()
	defer c.deadline.Unlock()
	if c.stopping.Err() != nil {
		return
	}
	var t time.Time
	if d > 0 {
		t = time.Now().Add(d)
	}
	_ = c.nc.SetReadDeadline(t) // the next read reports a closed connection
}

// cancelCause returns the error for waiting requests when the reader stops with err.
func cancelCause(err error) error {
	if status.CodeOf(err) == status.Internal {
		return status.New(status.Canceled, "connection closed: %w", err)
	}
	return err
}

// violation is a client error that closes the connection. id is the offending request, or 0.
type violation struct {
	id  uint64
	err error
}

func (v *violation) Error() string { return v.err.Error() }
func (v *violation) Unwrap() error { return v.err }

// reportReadError sends the client the reason why the reader stopped, if there is one to send. It reports
// whether the client may still be reading.
func (c *conn) reportReadError(err error) bool {
	log := c.srv.cfg.Log.With("client", c.nc.RemoteAddr().String())
	var v *violation
	switch {
	case c.stopping.Err() != nil, errors.Is(err, errWrongProtocol):
		return c.aborted.Err() == nil
	case errors.Is(err, io.EOF):
		// The client has disconnected, or has only closed its write side.
		return true
	case errors.As(err, &v):
		log.Debug("connection refused", "error", v.err)
		if status.CodeOf(v.err) == status.FrameTooLarge {
			c.srv.metrics.limit(limitFrame)
		}
		c.sendError(v.id, v.err)
		return true
	case errors.Is(err, os.ErrDeadlineExceeded):
		log.Debug("connection too slow", "error", err)
		c.sendError(0, status.New(status.Timeout, "timed out waiting for the client to finish sending"))
		return true
	}
	log.Debug("connection lost", "error", err)
	c.abort(err)
	return false
}

// respond sends the response that completes a request. It takes the frame types of the request and of the
// response. The held argument is the number of bytes reserved for the response, and the done callback, if
// non-nil, is called once the response is written. If no other request is in flight, there is nothing to
// coalesce with, so respond tries a non-blocking write itself.
func (c *conn) respond(t wire.Type, id uint64, as wire.Type, m wire.Message, payload [][]byte, held int64, done func()) {
	if left := c.requests.end(id); left > 0 {
		c.finishRequest(t, id, c.out.add(as, id, m, payload, held, done))
		return
	}
	c.finishRequest(t, id, c.out.stage(as, id, m, payload, held, done))
	c.flushStaged()
}

// finishRequest completes request id of type t. If err is nil, the response must already be queued. Otherwise
// finishRequest sends err.
func (c *conn) finishRequest(t wire.Type, id uint64, err error) {
	c.srv.metrics.ended(t, err) // count first, so that the metric is not behind an error that the client has seen
	if err != nil {
		c.sendError(id, err)
	}
	c.requests.markResponded()
}

// fail completes request id of type t with err.
func (c *conn) fail(t wire.Type, id uint64, err error) {
	c.requests.end(id)
	c.finishRequest(t, id, err)
}

// sendError queues an Error frame, which always fits within the frame limit.
//
// It sends nothing on an aborted connection. The abort has canceled the requests, and a client that received that error
// before the socket closed would not retry.
func (c *conn) sendError(id uint64, err error) {
	if c.aborted.Err() != nil {
		return
	}
	m := wire.ErrorMessage(err)
	var refusal *api.Rejection
	if errors.As(err, &refusal) {
		m.Cuts, m.Appended, m.Generation = positions(refusal.Cuts), refusal.Appended, refusal.Generation
	}
	_ = c.out.add(wire.TypeError, id, m, nil, 0, nil)
}
