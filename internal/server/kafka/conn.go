package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

const (
	// maxPipelined limits the requests of a connection that wait for their responses. It is generous because
	// librdkafka sends a request for each partition.
	maxPipelined = 128
	// idleTimeout is how long a connection stays open without a request. Clients expect Kafka's default.
	idleTimeout = 10 * time.Minute
	// lingerTimeout is how long a closing connection waits for the client to close its side. Closing a socket with unread
	// requests resets it, and the client might lose the last responses.
	lingerTimeout = 500 * time.Millisecond
)

// conn is a client's connection.
type conn struct {
	srv    *Server
	nc     net.Conn
	in     *frameReader
	client *api.Connection
	// socket is nil unless nc is TCP without TLS.
	socket *eventloop.Socket
	// listener is the one that accepted the connection.
	listener api.KafkaListener
	// login belongs to the reader, and to the responder while a request runs alone.
	login *login
	lanes *lanes
	// txns is nil until the first request of a transactional producer. Only the responder uses it.
	txns *api.KafkaTxnConn
	// The next three fields belong to the reader. alone, if not nil, is the channel answered of the last request. member is set
	// while the connection is in an event loop, or has just left it.
	alone  <-chan struct{}
	streak eventloop.Streak
	member *eventloop.Member
	// commits is the stamp of the last offset commit. Only the responder uses it.
	commits api.KafkaStamp
	// tickets belongs to the responder too.
	tickets api.KafkaTickets

	// open is canceled, with kill, to close the connection at once. reading is canceled, with drain, to close it
	// after the requests in flight have been answered.
	open, reading context.Context
	kill, drain   context.CancelFunc

	// calls passes requests from the reader to the responder, and unanswered counts them.
	calls      chan *call
	unanswered atomic.Int32
	idle       *time.Timer

	// requests counts the requests that have begun. silent is set once a Produce request has had acks=0, and acknowledging
	// once one has had another value. See shutDown for halfClosed.
	requests                          atomic.Int64
	silent, acknowledging, halfClosed atomic.Bool
}

func newConn(s *Server, nc net.Conn, l api.KafkaListener) *conn {
	c := &conn{srv: s, nc: nc, socket: eventloop.SocketOf(nc), listener: l, calls: make(chan *call, maxPipelined)}
	c.commits.Connected = s.cfg.Service.Now()
	c.open, c.kill = context.WithCancel(s.running)
	c.reading, c.drain = context.WithCancel(s.running)
	c.lanes = newLanes(c.open, s.memory, c.prepareToBlock)
	c.in = newFrameReader(nc, s.memory.readAhead, c.prepareToBlock)
	c.client = s.cfg.Service.Connect(api.ConnectionInfo{Protocol: api.KafkaProtocol, Address: nc.RemoteAddr().String(), KafkaListener: l, Close: c.kill})
	return c
}

// serve runs until the connection is closed.
func (c *conn) serve() {
	closeSocket := sync.OnceFunc(func() {
		c.drain()
		_ = c.nc.Close()
	})
	context.AfterFunc(c.open, closeSocket)
	context.AfterFunc(c.reading, c.in.stop)
	shutDown := make(chan struct{})
	notBegun := context.AfterFunc(c.srv.serving, func() {
		defer close(shutDown)
		c.shutDown()
	})
	defer func() {
		if !notBegun() {
			<-shutDown // so that its warning is logged before the process exits
		}
	}()
	defer closeSocket()
	defer c.kill()
	defer c.client.Disconnect()
	c.login = startLogin(c)
	defer c.login.close()
	c.idle = time.AfterFunc(idleTimeout, func() {
		if c.unanswered.Load() == 0 {
			c.kill()
		}
	})
	defer c.idle.Stop()

	var responder sync.WaitGroup
	responder.Go(c.respond)
	err := c.readRequests()
	c.lanes.flush()
	if bad, ok := errors.AsType[protocolError](err); ok {
		c.srv.warn("closing a kafka connection", "client", c.nc.RemoteAddr(), "error", bad)
	}
	c.drain()
	close(c.calls)
	responder.Wait()
	c.lanes.close()
	if eventloop.CloseWrite(c.nc) == nil && c.nc.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.nc)
	}
}

// readRequests passes requests to the responder until the connection drains or fails.
func (c *conn) readRequests() error {
	for {
		// Waiting for the next request first notices a client that leaves during a long poll.
		if err := c.in.await(); err != nil {
			return err
		}
		if c.alone != nil {
			<-c.alone
			c.alone = nil
		}
		if c.reading.Err() != nil {
			return nil
		}
		if c.shouldJoinLoop() {
			if err := c.serveInLoop(); err != nil {
				return err
			}
			continue
		}
		k, err := c.readCall()
		if err != nil {
			return err
		}
		c.passToResponder(k)
	}
}

// readCall reads the next request. The batches of a Produce request may remain in their lanes until those are flushed.
func (c *conn) readCall() (*call, error) {
	c.requests.Add(1)
	c.unanswered.Add(1)
	k := newCall(c)
	if err := c.readRequest(k); err != nil {
		k.release()
		return nil, err
	}
	return k, nil
}

func (c *conn) passToResponder(k *call) {
	c.lanes.flush()
	if k.outcomes == nil {
		k.answered = make(chan struct{})
		c.alone = k.answered
	}
	c.calls <- k
}

// prepareToBlock must be called before the reader waits within a Produce request. The batches that it has read may hold the very
// memory that it waits for, and an event loop has other connections to serve.
func (c *conn) prepareToBlock() {
	c.member.Leave()
	c.lanes.flush()
}

// readRequest reads a request and sets k.run.
func (c *conn) readRequest(k *call) error {
	limit := maxProduceFrameBytes
	if k.session == nil {
		limit = maxLoginFrameBytes
	}
	if err := c.in.begin(limit); err != nil {
		return err
	}
	if c.login.expectsBareToken() {
		return readBareToken(k, c.in)
	}
	req, err := k.readHeader(c.in)
	if err != nil {
		return err
	}
	c.srv.metrics.requests.WithLabelValues(k.row.key.Name()).Inc()
	switch denied := c.login.admit(k); {
	case denied != nil:
		k.last = true
		return readRejected(k, c.in, req, denied)
	case !k.row.supports(k.version):
		c.prepareToBlock()
		return readRejected(k, c.in, req, newError(kerr.UnsupportedVersion, "version %d of %s is not supported", k.version, k.row.key.Name()))
	case k.row.stream != nil:
		return k.row.stream(k, c.in)
	}
	return c.decode(k, req)
}

// decode reads the body of a request that runs alone.
func (c *conn) decode(k *call, req kmsg.Request) error {
	if c.in.left > maxFrameBytes {
		return frameSizeError(c.in.left, maxFrameBytes)
	}
	frame := reservation{of: c.srv.memory.frames}
	defer frame.shrink(0)
	if c.in.left > maxLoginFrameBytes { // so that clients without a login cannot hold memory that others need
		if err := frame.resize(c.open, c.in.left); err != nil {
			return err
		}
	}
	stop := frame.guardTransfer(c.in.left, c.kill)
	body := c.in.rest()
	if stop(); c.in.err != nil {
		return c.in.err
	}
	elements, err := k.row.shape.countElements(body, k.version, req.IsFlexible())
	if err != nil {
		return malformed(k, err)
	}
	// Decoding copies the strings.
	if size := 2*len(body) + elements*elementBytes; size > unreservedBytes {
		if err := k.requestMemory.resize(c.open, size); err != nil {
			return err
		}
	}
	if err := req.ReadFrom(body); err != nil {
		return malformed(k, err)
	}
	k.run = func() kmsg.Response {
		resp := req.ResponseKind()
		if err := k.row.handle(k, req, resp); err != nil {
			return k.reject(req, err)
		}
		return resp
	}
	return nil
}

func malformed(k *call, err error) error {
	return protocolError(fmt.Sprintf("cannot decode version %d of %s: %v", k.version, k.row.key.Name(), err))
}

// respond completes the requests and sends their responses, in order.
func (c *conn) respond() {
	for k := range c.calls {
		k.complete()
		c.send(k)
		c.finish(k)
	}
}

func (c *conn) send(k *call) {
	if k.trySend(c.socket) { // saves the timers that guard a blocking write
		return
	}
	defer k.requestMemory.guardTransfer(k.response.Size(), c.kill)()
	defer k.responseMemory.guardTransfer(k.response.Size(), c.kill)()
	if writeFrame(c.nc, &k.response) != nil {
		c.kill()
	}
}

// finish ends a call whose response has been sent.
func (c *conn) finish(k *call) {
	if k.last {
		c.drain()
	}
	k.release()
	c.idle.Reset(idleTimeout)
	if c.unanswered.Add(-1); k.answered != nil {
		close(k.answered)
	}
}
