package redis

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/quota"
	"github.com/quirelog/quire/internal/transport"
)

// Bounds of what a connection takes before it answers. More is read when the client has had its answers.
const (
	maxRound      = 4096    // commands
	maxRoundBytes = 1 << 20 // of answers that are there already
	maxRoundReads = 64      // values that have to be fetched, of which nobody knows yet how large they are
)

// conn is a connection of a client.
type conn struct {
	s  *Server
	nc net.Conn
	// db is that of the client's tenant; prepared says that its topics are there.
	db       *database
	prepared bool
	meter    quota.Meter
	// may says what the client may do, nil before it has logged in; leave ends that.
	may   func(change bool, topic string) error
	leave func()
	// late cuts a client off that does not log in; known says that it has.
	late  *time.Timer
	known atomic.Bool
	in    *reader
	ahead lookahead
	id    int64
	name  string
	// libName and libVersion are what the client says of itself.
	libName, libVersion string
	resp3               bool
	quits               bool
	// inTransaction is set between MULTI and EXEC or DISCARD.
	inTransaction bool

	// sub is nil until the client subscribes to something.
	sub *subscriber
	// open ends with the connection, by end.
	open context.Context
	end  context.CancelFunc

	// calls are those of this round, and of former ones for their memory.
	calls []*call
	used  int
	// left counts what has to end before the round may be answered; answered gets a token then.
	left     atomic.Int32
	answered chan struct{}
	// read is the value of a command that is answered at once.
	read   value
	peeked [1]keys.Peeked
	// size and reads are what the round has so far.
	size, reads int
	out         []byte
	// stalls is when a write would be given up, partial since when a part of a command waits for the rest.
	stalls  time.Time
	partial bool

	// streak says when it joins a loop, and member is its place there.
	streak transport.Streak
	member atomic.Pointer[transport.Member]
	// takeFunc is take. mayWait: that has stopped before a command which is not for its loop.
	takeFunc func()
	mayWait  bool
}

// call is one command of a connection.
type call struct {
	conn    *conn
	command *command
	args    [][]byte
	reply   reply
	// ops and streamOps are what it does to keys, parts their answers, and left counts those without an outcome. join, if
	// not nil, makes the answer of theirs.
	ops       []op
	streamOps []streamOp
	parts     []reply
	left      atomic.Int32
	join      func(*call)
}

func newConn(s *Server, nc net.Conn) *conn {
	in := newReader(transport.ReaderOf(nc))
	in.borrow = s.borrow
	c := &conn{s: s, nc: nc, db: s.main, prepared: true, in: in, id: s.ids.Add(1), answered: make(chan struct{}, 1)}
	c.open, c.end = context.WithCancel(context.Background())
	c.takeFunc = c.take
	c.db.clients.Add(1)
	return c
}

// serve runs until the client has left, or is told to.
func (c *conn) serve() {
	defer c.nc.Close()
	defer func() { c.db.clients.Add(-1) }()
	defer c.in.release()
	defer c.endMessages()
	defer c.logout()
	defer c.end()
	if err := c.greet(); err != nil {
		c.refuse(err)
		return
	}
	for !c.quits {
		if c.step(); c.wantsLoop() {
			c.serveInLoop()
		}
	}
}

// step takes a round of commands and answers it.
func (c *conn) step() {
	err := c.round()
	if c.answer() != nil {
		c.quits = true
	}
	if err != nil && !c.quits {
		c.refuse(err)
	}
	c.quits = c.quits || err != nil || c.s.serving.Err() != nil
}

// refuse tells a client why its connection ends, if it can be told.
func (c *conn) refuse(err error) {
	var fault protocolError
	if errors.As(err, &fault) {
		r := reply{}
		r.fail("ERR " + fault.Error())
		c.out = append(c.out, r.buf...)
		_ = c.flush() // a client that has gone need not know
		return
	}
	if errors.Is(err, errAttack) {
		c.s.cfg.Log.Warn("a request of HTTP came to the port of Redis clients, and was refused", "from", c.nc.RemoteAddr())
	} else if !errors.Is(err, io.EOF) {
		c.s.cfg.Log.Debug("a connection of a Redis client ended", "error", err)
	}
}

// round takes the commands that have come, and waits for some if there are none.
func (c *conn) round() error {
	c.left.Store(1) // for taking commands
	for m := c.member.Load(); ; {
		if a := &c.ahead; c.in.start < c.in.end || a.next < a.end {
			if m.Commit(c.takeFunc); c.mayWait {
				m.Leave()
				c.take()
			}
			if a.fault != nil && a.next == a.end {
				return a.fault
			}
			if c.used > 0 {
				return nil
			}
			c.pause(c.in.start < c.in.end)
		}
		if !m.InLoop() {
			// Others first: the next command has often come then, and the connection need not be waited for.
			runtime.Gosched()
		}
		if err := c.in.fill(); err != nil {
			return err
		}
	}
}

// take begins the commands that have come whole. In a loop it stops before one that is not for a loop.
func (c *conn) take() {
	for c.used < maxRound && c.size < maxRoundBytes && c.reads < maxRoundReads && !c.quits && c.readAhead() {
		loops := c.s.loopsFor(c.ahead.commands[c.ahead.next])
		if c.mayWait = !c.streak.Add(loops) && c.member.Load().InLoop(); c.mayWait {
			return
		}
		k := c.call()
		c.ahead.pop(k)
		c.used++
		c.run(k)
		if k.left.Load() == 0 { // else somebody is writing the answer
			c.size += len(k.reply.buf)
		}
	}
}

// pause notes whether the client has sent a part of a command, the rest of which has to come in time.
func (c *conn) pause(partial bool) {
	if partial == c.partial {
		return
	}
	c.partial = partial
	var until time.Time
	if partial {
		until = time.Now().Add(2 * c.s.cfg.Stall)
	}
	if c.s.serving.Err() == nil {
		_ = c.nc.SetReadDeadline(until) // the next read fails if this does
	}
}

// call is the memory for the next command.
func (c *conn) call() *call {
	if c.used == len(c.calls) {
		c.calls = append(c.calls, &call{conn: c})
	}
	k := c.calls[c.used]
	k.reply.buf, k.reply.resp3 = k.reply.buf[:0], c.resp3
	k.ops, k.streamOps, k.parts, k.join, k.command = k.ops[:0], k.streamOps[:0], k.parts[:0], nil, nil
	k.left.Store(0)
	return k
}

// keptCalls and keptBytes bound the memory that a connection keeps for later commands.
const (
	keptCalls = 64
	keptBytes = 16 << 10
)

// answer waits until all commands of the round have their outcome, and writes the answers.
func (c *conn) answer() error {
	c.await()
	c.write(c.calls[:c.used])
	if len(c.calls) > keptCalls {
		clear(c.calls[keptCalls:])
		c.calls = c.calls[:keptCalls]
	}
	c.used, c.size, c.reads = 0, 0, 0
	return c.flush()
}

// await waits until all that was begun has its outcome.
func (c *conn) await() {
	c.ahead.forgetValues()
	if c.left.Add(-1) != 0 {
		c.member.Load().Await(c.answered)
	}
	c.left.Store(1)
}

// finishBefore answers all commands before the one that is run, which waits for something.
func (c *conn) finishBefore(k *call) {
	c.await()
	last := c.used - 1
	c.write(c.calls[:last])
	c.calls[0], c.calls[last] = k, c.calls[0]
	c.used = 1
	_ = c.flush() // the next write fails as well
}

// write puts the answers of commands into the buffer.
func (c *conn) write(calls []*call) {
	for _, k := range calls {
		if k.join != nil {
			k.join(k)
		}
		c.out = append(c.out, k.reply.buf...)
		if c.meter != nil && k.command != nil && k.command.does != "" && k.command.use() == quota.Read {
			c.meter.CountRead(len(k.reply.buf))
		}
		k.count()
		if cap(k.reply.buf) > keptBytes {
			k.reply.buf = nil
		}
	}
}

// flush writes what there is to say.
func (c *conn) flush() error {
	if s := c.sub; s != nil {
		if !s.held {
			s.writing.Lock()
		}
		s.held = false
		defer s.writing.Unlock()
	}
	err := c.send(c.out)
	if c.out = c.out[:0]; cap(c.out) > 4*keptBytes {
		c.out = nil
	}
	return err
}

// send writes to the client. It is called by one at a time.
func (c *conn) send(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	// A deadline is moved only now and then: it costs more than the rest of this.
	if now := time.Now(); c.stalls.Sub(now) < c.s.cfg.Stall {
		c.stalls = now.Add(2 * c.s.cfg.Stall)
		if err := c.nc.SetWriteDeadline(c.stalls); err != nil {
			return err
		}
	}
	_, err := c.nc.Write(b)
	return err
}

// begin makes room for n parts of the command that end later.
func (k *call) begin(n int) {
	k.left.Store(int32(n))
	k.conn.left.Add(1)
}

// split gives the command n parts, each with an answer of its own.
func (k *call) split(n int) {
	k.parts = slices.Grow(k.parts[:0], n)[:n]
	for i := range k.parts {
		k.parts[i] = reply{buf: k.parts[i].buf[:0], resp3: k.reply.resp3}
	}
}

// settle says that a part of the command has its outcome.
func (k *call) settle() {
	if k.left.Add(-1) != 0 {
		return
	}
	if c := k.conn; c.left.Add(-1) == 0 {
		c.answered <- struct{}{}
		c.member.Load().Wake()
	}
}

// count notes the command for the metrics.
func (k *call) count() {
	if k.command == nil {
		return
	}
	if len(k.reply.buf) > 0 && k.reply.buf[0] == '-' {
		k.command.failed.Inc()
		return
	}
	k.command.succeeded.Inc()
}
