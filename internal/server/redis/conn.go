package redis

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

// conn is a client connection. One goroutine serves it in rounds: it starts the buffered commands, waits for
// all of them, and writes their replies in order.
type conn struct {
	s  *Server
	nc net.Conn
	// db holds the pub/sub subscribers and the statistics of the client's tenant.
	db *database
	// session and redis are the client's access to the broker. They are nil before authentication.
	session *api.Session
	redis   *api.Redis
	// delegated is set if this is not a client's connection, but runs one transaction for another broker.
	delegated bool
	// client is the entry in the list of the broker's connections.
	client *api.Connection
	// stopWatching unregisters the callback that closes the connection when its session ends.
	stopWatching func() bool
	// loginTimer closes the connection unless authenticated is set before it fires.
	loginTimer    *time.Timer
	authenticated atomic.Bool
	backlog       backlog
	in            *reader
	ahead         lookahead
	out           output
	id            int64
	user, name    string
	// libName and libVersion are set by CLIENT SETINFO.
	libName, libVersion string
	resp3               bool
	closing             bool
	txn                 transaction
	// repliesOff and skipReply are set by CLIENT REPLY. blocked is set while a command waits for data.
	repliesOff, skipReply, blocked bool
	// created is the server's uptime when the client connected. timedSince is the uptime from which the
	// duration of the running commands is measured for the statistics.
	created, timedSince time.Duration
	// state is a copy of the connection's details that other connections may read, as for CLIENT LIST. Only
	// this connection changes it.
	stateMu sync.Mutex
	state   clientState

	memory memoryAccount

	// sub is nil until the client subscribes to something.
	sub *subscriber
	// open is a context that lasts as long as the connection; end cancels it.
	open context.Context
	end  context.CancelFunc

	round round
	// keys executes the connection's commands on string keys, and chain orders those on streams.
	keys  keyPipeline
	chain streamChain

	// streak counts consecutive commands of one kind, to decide when the connection joins an event loop. member
	// is its membership in that loop, or nil.
	streak eventloop.Streak
	member atomic.Pointer[eventloop.Member]
	// startFunc caches the method value startCommands, to save an allocation. mayBlock is set when the next
	// command cannot run in the connection's current event loop, because it might block the loop.
	startFunc func()
	mayBlock  bool
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{s: s, nc: nc, db: s.main, id: s.ids.Add(1), memory: memoryAccount{server: s}, round: round{done: make(chan struct{}, 1)}}
	c.open, c.end = context.WithCancel(context.Background())
	c.backlog = backlog{server: s, nc: nc, src: eventloop.ReaderOf(nc), killed: c.open.Done()}
	c.out = output{nc: nc, tryWriter: eventloop.TryWriterOf(nc), stall: s.cfg.Stall, memory: &c.memory}
	c.in = newReader(&c.backlog)
	c.in.reserve, c.in.hasSpare = c.memory.reserve, s.hasSpare
	c.created = s.uptime()
	c.timedSince = c.created
	c.startFunc = c.startCommands
	c.keys.init(c)
	c.db.clients.Add(1)
	return c
}

// serve runs the connection until the client disconnects or quits, an error occurs, or the server stops.
func (c *conn) serve() {
	c.client = c.s.cfg.Service.Connect(api.ConnectionInfo{Protocol: api.RESP, Address: c.nc.RemoteAddr().String(), Close: c.kill})
	defer c.backlog.closeGracefully()
	defer c.client.Disconnect()
	defer c.backlog.release()
	defer func() { c.db.clients.Add(-1) }()
	defer c.in.release()
	defer c.unsubscribeAll()
	defer c.logout()
	defer c.end()
	if err := c.startAuth(); err != nil {
		c.reportFatal(err)
		return
	}
	for !c.closing {
		if c.step(); c.wantsLoop() {
			c.serveInLoop()
		}
	}
}

// step starts a batch of pipelined commands, waits for them and sends their replies.
func (c *conn) step() {
	err := c.startRound()
	if c.finishRound() != nil {
		c.closing = true
	}
	if err != nil && !c.closing {
		c.reportFatal(err)
	}
	c.closing = c.closing || err != nil || c.open.Err() != nil
}

// kill closes the connection from any goroutine. Commands that have started still complete.
func (c *conn) kill() {
	c.end()
	_ = eventloop.Abort(c.nc)
}

// reportFatal handles an error that ends the connection. It sends a protocol or limit error to the client and
// logs any other error except io.EOF.
func (c *conn) reportFatal(err error) {
	if errors.As(err, new(protocolError)) || errors.As(err, new(limitError)) {
		r := reply{}
		r.fail("ERR " + err.Error())
		c.out.buf = append(c.out.buf, r.buf...)
		_ = c.flush() // the connection is closing anyway
		return
	}
	if errors.Is(err, errHTTPRequest) {
		c.s.cfg.Log.Warn("rejected http request on redis port", "from", c.nc.RemoteAddr())
	} else if !errors.Is(err, io.EOF) {
		c.s.cfg.Log.Debug("redis connection closed", "error", err)
	}
}

// startRound starts the buffered commands. If no complete command is buffered, it reads until one arrives.
func (c *conn) startRound() error {
	c.round.pending.Store(1) // keeps the count above zero while commands are being started
	for m := c.member.Load(); ; {
		if a := &c.ahead; c.in.start < c.in.end || a.ready {
			if m.Commit(c.startFunc); c.mayBlock {
				m.Leave()
				c.startCommands()
			}
			if a.fault != nil {
				return a.fault
			}
			if c.round.used > 0 {
				return nil
			}
			c.backlog.setPartial(c.in.inCommand())
		}
		if !m.InLoop() {
			// Yield first. The next command has often arrived by the time this goroutine runs again, so the
			// read does not block.
			runtime.Gosched()
		}
		if err := c.in.fill(); err != nil {
			return err
		}
	}
}

// startCommands starts the complete commands in the read buffer, up to the limits on one batch of pipelined
// commands. Inside an event loop it stops at a command that the loop cannot run, and sets mayBlock.
func (c *conn) startCommands() {
	for !c.round.full() && !c.closing && c.readAhead() && !c.mustWait() {
		loops := c.s.loopsFor(c.ahead.command)
		if c.mayBlock = !c.streak.Add(loops) && c.member.Load().InLoop(); c.mayBlock {
			break
		}
		k := c.round.nextCall(c)
		c.ahead.pop(k)
		k.silent, c.skipReply = c.repliesOff || c.skipReply, false
		if c.round.used++; c.round.used == 1 {
			c.timedSince = c.s.uptime()
		}
		if k.command != nil && k.command.access != "" {
			c.round.lastAccess = k
		}
		c.run(k)
		// Count the reply's size only if the command has finished. Otherwise another goroutine may still be writing
		// it.
		if k.pending.Load() == 0 {
			c.round.size += len(k.reply.buf)
		}
	}
	if c.keys.busy() && c.round.pending.Load() == 1 {
		c.keys.advance()
	}
}

// finishRound waits for all commands that have been started and sends their replies.
func (c *conn) finishRound() error {
	c.await()
	c.write(c.round.calls[:c.round.used])
	c.publishState()
	c.round.reset(c.in.releaseParsed())
	c.keys.release()
	c.chain.endRound()
	return c.flush()
}

// await blocks until all started commands have completed. If their replies grow too large, it sends them early.
func (c *conn) await() {
	for {
		if c.round.pending.Add(-1) != 0 {
			c.member.Load().Await(c.round.done)
		}
		if c.round.pending.Store(1); !c.keys.busy() {
			return
		}
		if c.keys.check.running {
			// A write may have been waiting for the check whether its key holds a stream. Submit it in the
			// event loop's group commit, so that it does not need a disk sync of its own.
			c.member.Load().Commit(c.keys.advance)
		} else {
			c.keys.advance()
		}
		if c.keys.paused {
			c.keys.sendFinished()
		}
	}
}

// finishBefore waits for the commands that precede k and sends their replies. It is called before k blocks, so
// that they are not delayed.
func (c *conn) finishBefore(k *call) {
	c.await()
	last := c.round.used - 1
	c.write(c.round.calls[:last])
	c.round.calls[0], c.round.calls[last] = k, c.round.calls[0]
	c.round.used = 1
	if c.flush() != nil {
		c.kill() // later replies must not follow a partial one
	}
	c.timedSince = c.s.uptime()
}

// finishEarlier waits for all commands before the one that is being started, and sends their replies.
func (c *conn) finishEarlier() { c.finishBefore(c.round.calls[c.round.used-1]) }

// write appends the replies of completed calls to the output buffer, and updates the metrics.
func (c *conn) write(calls []*call) {
	before := len(c.out.buf)
	for _, k := range calls {
		if k.join != nil {
			k.join(k)
		}
		c.out.reserveReply(k)
		// CLIENT REPLY does not suppress subscription confirmations, because they are push messages.
		if !k.silent || k.command != nil && k.command.isSubscription() {
			c.out.add(k.reply.buf)
		}
		k.count()
		c.closing = c.closing || k.reply.isError() && c.s.cfg.Service.OutOfService()
	}
	c.recordStats(calls, len(c.out.buf)-before)
	for _, k := range calls {
		if cap(k.reply.buf) > maxIdleBytes {
			k.reply.buf = nil
		}
	}
}

// flush sends the output buffer. If the client has pub/sub subscriptions, it also releases the connection's
// write lock, so that queued messages can be sent.
func (c *conn) flush() error {
	if s := c.sub; s != nil {
		if !s.held && !s.writing.TryLock() {
			c.readDuring(s.writing.Lock, func() {})
		}
		s.held = false
		defer s.writing.Unlock()
	}
	defer c.out.reset()
	rest, err := c.out.tryWrite()
	if len(rest) > 0 {
		return c.writeBlocking(rest)
	}
	return err
}

// writeBlocking writes b to a client that is not ready for it, and keeps reading the client's commands meanwhile.
func (c *conn) writeBlocking(b []byte) (err error) {
	c.readDuring(func() { _, err = c.nc.Write(b) }, func() {})
	return err
}

// whileOpen calls f with a context that is canceled when ctx is, or when the client closes the connection, even
// if it sent more commands first. In that case those commands are not run. The arguments of the current command
// stay valid.
func (c *conn) whileOpen(ctx context.Context, f func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.open, cancel)()
	if c.backlog.closed {
		cancel()
	}
	c.readDuring(func() { f(ctx) }, cancel)
	c.timedSince = c.s.uptime()
	c.closing = c.closing || c.backlog.closed
}

// readDuring calls f while another goroutine reads and buffers the client's input. That goroutine calls onClose
// if the client closes the connection.
func (c *conn) readDuring(f, onClose func()) {
	c.member.Load().Leave()
	limit := c.s.maxPipelineBytes()
	if c.unauthenticated() {
		limit = idleBufferBytes
	}
	c.backlog.fillDuring(limit, f, onClose)
}

// completeStep decrements the connection's count of unfinished asynchronous work, and wakes the connection's
// goroutine if it reaches zero. It may be called from any goroutine.
func (c *conn) completeStep() {
	if c.round.pending.Add(-1) == 0 {
		c.round.done <- struct{}{}
		c.member.Load().Wake()
	}
}
