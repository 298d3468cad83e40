package redis

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

// Limits of a round, the batch of pipelined commands that a connection starts before it replies. Further
// commands wait until the replies have been sent.
const (
	maxRound      = 4096    // commands
	maxRoundBytes = 1 << 20 // bytes of completed replies
	maxRoundReads = 64      // operations whose reply or stored size is not known yet
)

// conn is a client connection. One goroutine serves it in rounds: it starts the buffered commands, waits for
// all of them, and writes their replies in order.
type conn struct {
	s  *Server
	nc net.Conn
	// tryWriter writes to nc without blocking.
	tryWriter eventloop.TryWriter
	// db holds the pub/sub subscribers and the statistics of the client's tenant.
	db *database
	// session and redis are the client's access to the broker. They are nil before authentication.
	session *api.Session
	redis   *api.Redis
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
	id            int64
	user, name    string
	// libName and libVersion are set by CLIENT SETINFO.
	libName, libVersion string
	resp3               bool
	closing             bool
	// inTransaction is set between MULTI and EXEC or DISCARD.
	inTransaction bool
	txn           transaction
	// repliesOff and skipReply are set by CLIENT REPLY. blocked is set while a command waits for data.
	repliesOff, skipReply, blocked bool
	// created is the server's uptime when the client connected. timedSince is the uptime from which the
	// duration of the running commands is measured for the statistics.
	created, timedSince time.Duration
	// state is a copy of the connection's details that other connections may read, as for CLIENT LIST. Only
	// this connection changes it.
	stateMu sync.Mutex
	state   clientState

	// reserved is the memory that the connection's commands and replies count against Config.CommandMemory.
	reserved atomic.Int64

	// sub is nil until the client subscribes to something.
	sub *subscriber
	// open is a context that lasts as long as the connection; end cancels it.
	open context.Context
	end  context.CancelFunc

	// calls[:used] are the pipelined commands that have been started and not yet answered. The rest are kept
	// for reuse.
	calls []*call
	used  int
	// pending counts the commands that have been started but have not finished, plus one until the connection's
	// goroutine begins to wait for them. The command that brings it to zero sends on roundDone.
	pending   atomic.Int32
	roundDone chan struct{}
	// keys executes the connection's commands on string keys. lastAccess is the most recently started command
	// that uses a topic; it determines whether the next command must wait for the earlier ones to finish.
	keys       keyPipeline
	lastAccess *call
	chain      streamChain
	// size is the total size of the replies that are complete but not sent yet. reads counts the started
	// operations whose size is not known in advance. Once they reach maxRoundBytes or maxRoundReads, no more
	// commands start until the replies have been sent.
	size, reads int
	// replyBytes is counted against Config.CommandMemory until the replies have been sent.
	replyBytes int
	out        []byte
	// writeDeadline is the deadline currently set for writes. partial is set while an incomplete command is
	// buffered.
	writeDeadline time.Time
	partial       bool

	// streak counts consecutive commands of one kind, to decide when the connection joins an event loop. member
	// is its membership in that loop, or nil.
	streak eventloop.Streak
	member atomic.Pointer[eventloop.Member]
	// startFunc caches the method value startCommands, to save an allocation. mayBlock is set when the next
	// command cannot run in the connection's current event loop, because it might block the loop.
	startFunc func()
	mayBlock  bool
}

// call is one invocation of a command on a connection.
type call struct {
	conn    *conn
	command *command
	args    [][]byte
	reply   reply
	// subcommand is the name of the subcommand that ran, or empty.
	subcommand string
	// silent suppresses the reply.
	silent bool
	// kind selects the permission and quota that this call needs; see command.kind.
	kind api.RedisAccess
	// These fields are for commands on string keys. keys is the number of keys. sum accumulates an integer
	// reply over the keys, and outcome combines their errors. partlySent is set once the start of the reply has
	// been sent.
	keys       int
	sum        int64
	outcome    outcome
	partlySent bool
	// atomic is set for an MSET or MGET whose keys are written or read together.
	atomic bool
	// txn is the transaction or script that the command is part of, or nil.
	txn *txnRun
	// streamOps are the command's operations on streams, and parts holds their replies. pending counts the
	// unfinished operations. join, if not nil, builds the reply from their results.
	streamOps []streamOp
	parts     []reply
	pending   atomic.Int32
	join      func(*call)
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{
		s: s, nc: nc, tryWriter: eventloop.TryWriterOf(nc), db: s.main, id: s.ids.Add(1),
		backlog: backlog{server: s, src: eventloop.ReaderOf(nc)}, roundDone: make(chan struct{}, 1),
	}
	c.in = newReader(&c.backlog)
	c.in.reserve = c.reserve
	c.created = s.uptime()
	c.timedSince = c.created
	c.open, c.end = context.WithCancel(context.Background())
	c.startFunc = c.startCommands
	c.keys.c, c.keys.read.Done, c.keys.write.Done = c, c.completeStep, c.completeStep
	c.db.clients.Add(1)
	return c
}

// serve runs the connection until the client disconnects or quits, an error occurs, or the server stops.
func (c *conn) serve() {
	c.client = c.s.cfg.Service.Connect(api.ConnectionInfo{Protocol: api.RESP, Address: c.nc.RemoteAddr().String(), Close: c.kill})
	defer c.closeGracefully()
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
	err := c.round()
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

// logLimit warns that the client has reached a limit, at most once a second for the whole server.
func (c *conn) logLimit(err error) {
	if now := time.Now().Unix(); c.s.lastLimitLog.Swap(now) != now {
		c.s.cfg.Log.Warn("redis client reached a limit", "client", c.nc.RemoteAddr(), "error", err)
	}
}

// reportFatal handles an error that ends the connection. It sends a protocol or limit error to the client and
// logs any other error except io.EOF.
func (c *conn) reportFatal(err error) {
	if errors.As(err, new(protocolError)) || errors.As(err, new(limitError)) {
		r := reply{}
		r.fail("ERR " + err.Error())
		c.out = append(c.out, r.buf...)
		_ = c.flush() // the connection is closing anyway
		return
	}
	if errors.Is(err, errHTTPRequest) {
		c.s.cfg.Log.Warn("rejected http request on redis port", "from", c.nc.RemoteAddr())
	} else if !errors.Is(err, io.EOF) {
		c.s.cfg.Log.Debug("redis connection closed", "error", err)
	}
}

// round starts the buffered commands. If no complete command is buffered, it reads until one arrives.
func (c *conn) round() error {
	c.pending.Store(1) // keeps the count above zero while commands are being started
	for m := c.member.Load(); ; {
		if a := &c.ahead; c.in.start < c.in.end || a.ready {
			if m.Commit(c.startFunc); c.mayBlock {
				m.Leave()
				c.startCommands()
			}
			if a.fault != nil {
				return a.fault
			}
			if c.used > 0 {
				return nil
			}
			c.setPartial(c.in.inCommand())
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
	for c.used < maxRound && c.size < maxRoundBytes && c.reads < maxRoundReads && !c.closing && c.readAhead() && !c.mustWait() {
		loops := c.s.loopsFor(c.ahead.command)
		if c.mayBlock = !c.streak.Add(loops) && c.member.Load().InLoop(); c.mayBlock {
			break
		}
		k := c.call()
		c.ahead.pop(k)
		k.silent, c.skipReply = c.repliesOff || c.skipReply, false
		if c.used++; c.used == 1 {
			c.timedSince = c.s.uptime()
		}
		if k.command != nil && k.command.access != "" {
			c.lastAccess = k
		}
		c.run(k)
		// Count the reply's size only if the command has finished. Otherwise another goroutine may still be writing
		// it.
		if k.pending.Load() == 0 {
			c.size += len(k.reply.buf)
		}
	}
	if c.keys.busy() && c.pending.Load() == 1 {
		c.keys.advance()
	}
}

// setPartial records whether an incomplete command is buffered. If one is, it sets a read deadline for the rest
// of the command; otherwise it clears the deadline.
func (c *conn) setPartial(partial bool) {
	if partial == c.partial {
		return
	}
	c.partial = partial
	var until time.Time
	if partial {
		until = time.Now().Add(2 * c.s.cfg.Stall)
	}
	_ = c.nc.SetReadDeadline(until) // if this fails, so does the next read
}

// call returns an empty call struct for the next command, reusing that of an already answered command if
// possible.
func (c *conn) call() *call {
	if c.used == len(c.calls) {
		c.calls = append(c.calls, &call{conn: c})
	}
	k := c.calls[c.used]
	k.reply.buf, k.reply.resp3 = k.reply.buf[:0], c.resp3
	k.streamOps, k.parts, k.join, k.command, k.subcommand = k.streamOps[:0], k.parts[:0], nil, nil, ""
	k.keys, k.sum, k.outcome, k.partlySent, k.atomic = 0, 0, outcome{}, false, false
	k.pending.Store(0)
	return k
}

// maxIdleCalls and maxIdleBytes limit the calls and reply buffers that a connection keeps for reuse.
const (
	maxIdleCalls = 64
	maxIdleBytes = 16 << 10
)

// finishRound waits for all commands that have been started and sends their replies.
func (c *conn) finishRound() error {
	c.await()
	c.write(c.calls[:c.used])
	c.publishState()
	if c.in.releaseParsed() {
		c.calls = nil // do not reuse calls that refer to a large buffer or have many operations
	}
	if len(c.calls) > maxIdleCalls {
		clear(c.calls[maxIdleCalls:])
		c.calls = c.calls[:maxIdleCalls]
	}
	c.used, c.size, c.reads, c.lastAccess = 0, 0, 0, nil
	c.keys.release()
	c.chain.endRound()
	return c.flush()
}

// await blocks until all started commands have completed. If their replies grow too large, it sends them early.
func (c *conn) await() {
	for {
		if c.pending.Add(-1) != 0 {
			c.member.Load().Await(c.roundDone)
		}
		if c.pending.Store(1); !c.keys.busy() {
			return
		}
		if c.keys.checking {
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
	last := c.used - 1
	c.write(c.calls[:last])
	c.calls[0], c.calls[last] = k, c.calls[0]
	c.used = 1
	if c.flush() != nil {
		c.kill() // later replies must not follow a partial one
	}
	c.timedSince = c.s.uptime()
}

// finishEarlier waits for all commands before the one that is being started, and sends their replies.
func (c *conn) finishEarlier() { c.finishBefore(c.calls[c.used-1]) }

// write appends the replies of completed calls to the output buffer, and updates the metrics.
func (c *conn) write(calls []*call) {
	before := len(c.out)
	for _, k := range calls {
		if k.join != nil {
			k.join(k)
		}
		c.reserveReply(k)
		switch {
		case k.silent && (k.command == nil || !k.command.isSubscription()):
			// CLIENT REPLY suppresses this reply. Subscription confirmations are exempt, because they are push
			// messages.
		case len(c.out) == 0 && len(k.reply.buf) > maxIdleBytes:
			// Take over the large reply buffer instead of copying it. The call does not keep it for reuse.
			c.out = k.reply.buf
		default:
			c.out = append(c.out, k.reply.buf...)
		}
		k.count()
		c.closing = c.closing || k.reply.isError() && c.s.cfg.Service.OutOfService()
	}
	c.recordStats(calls, len(c.out)-before)
	for _, k := range calls {
		if cap(k.reply.buf) > maxIdleBytes {
			k.reply.buf = nil
		}
	}
}

// unreservedReplyBytes is the size of the largest reply that is not counted against Config.CommandMemory.
const unreservedReplyBytes = 64 << 10

// reserveReply counts a large reply against Config.CommandMemory. If it does not fit, a read-only command fails
// instead. Other commands have already taken effect, so their replies are allowed to exceed the limit.
func (c *conn) reserveReply(k *call) {
	n, reserved := len(k.reply.buf), 0
	for i := range k.streamOps {
		reserved += k.streamOps[i].reserved
		k.streamOps[i].reserved = 0
	}
	switch {
	case reserved > 0: // a stream command has reserved memory while it built its reply
		n = reserved
	case n <= unreservedReplyBytes:
		return
	case c.reserve(n):
	case k.command != nil && k.command.access == reads && !k.partlySent && k.command.name != "xreadgroup":
		k.reply.buf = nil
		k.reply.brokerError(errReplyMemory)
		c.logLimit(errCommandMemory)
		return
	default:
		c.s.reserved.Add(int64(n))
		c.reserved.Add(int64(n))
	}
	c.replyBytes += n
}

func (c *conn) releaseReplies() {
	if c.replyBytes > 0 {
		c.reserve(-c.replyBytes)
		c.replyBytes = 0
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
	err := c.sendReplies(c.out)
	c.releaseReplies()
	if c.out = c.out[:0]; cap(c.out) > 4*maxIdleBytes {
		c.out = nil
	}
	return err
}

// sendReplies writes b to the client. If that blocks, it keeps reading the client's commands meanwhile.
func (c *conn) sendReplies(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if err := c.extendWriteDeadline(); err != nil {
		return err
	}
	if n := c.tryWriter.TryWrite(b); n < len(b) {
		var err error
		c.readDuring(func() { _, err = c.nc.Write(b[n:]) }, func() {})
		return err
	}
	return nil
}

// send writes b to the client. It must not be called concurrently with itself or with sendReplies.
func (c *conn) send(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if err := c.extendWriteDeadline(); err != nil {
		return err
	}
	_, err := c.nc.Write(b)
	return err
}

// extendWriteDeadline ensures that the write deadline is at least Config.Stall away. Setting a deadline is
// expensive, so it sets one twice as far ahead, which lets later calls skip the update.
func (c *conn) extendWriteDeadline() error {
	now := time.Now()
	if c.writeDeadline.Sub(now) >= c.s.cfg.Stall {
		return nil
	}
	c.writeDeadline = now.Add(2 * c.s.cfg.Stall)
	return c.nc.SetWriteDeadline(c.writeDeadline)
}

// begin marks the command as in flight with n asynchronous operations. Each must call completePart.
func (k *call) begin(n int) {
	k.pending.Store(int32(n))
	k.conn.pending.Add(1)
}

// split allocates a separate reply for each of the command's n operations.
func (k *call) split(n int) {
	k.parts = slices.Grow(k.parts[:0], n)[:n]
	for i := range k.parts {
		k.parts[i] = reply{buf: k.parts[i].buf[:0], resp3: k.reply.resp3}
	}
}

// completePart marks one operation of the command as finished, and wakes the connection's goroutine if no
// started command remains unfinished. It may be called from any goroutine.
func (k *call) completePart() {
	if k.pending.Add(-1) == 0 {
		k.conn.completeStep()
	}
}

// completeStep decrements the connection's count of unfinished asynchronous work, and wakes the connection's
// goroutine if it reaches zero. It may be called from any goroutine.
func (c *conn) completeStep() {
	if c.pending.Add(-1) == 0 {
		c.roundDone <- struct{}{}
		c.member.Load().Wake()
	}
}

// count records the command's success or failure in the metrics.
func (k *call) count() {
	if k.command == nil {
		return
	}
	if k.reply.isError() {
		k.command.failed.Inc()
		return
	}
	k.command.succeeded.Inc()
}
