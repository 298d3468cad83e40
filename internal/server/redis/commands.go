package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// action is the kind of access that a command needs to a topic.
type action string

const (
	reads  action = "read"
	writes action = "write"
)

// command describes a Redis command and holds its handlers.
type command struct {
	name string
	// arity is the number of arguments, including the command name. A negative value -n means at least n.
	arity  int
	access action
	// first, last and step locate the keys among the arguments, as in the reply of COMMAND. A negative last
	// counts from the end.
	first, last, step int

	// apply runs the command on one string key. blind, if not nil, reports whether the command is a blind
	// write, which does not depend on the current value. anyType allows the key to hold a stream instead of
	// failing with WRONGTYPE.
	apply   func(*op, *value)
	blind   func(args [][]byte) bool
	anyType bool
	// reveals, if not nil, reports whether a write also returns stored data, and so needs the read permission.
	reveals func(args [][]byte) bool
	// join combines the per-key results of a multi-key command into one reply.
	join func(*call)
	// stream runs the command on one stream key.
	stream func(*streamTxn)
	// run handles a command that has no keys or that locates its keys itself.
	run func(*call)

	// unlisted hides the command from COMMAND, because it exists only to fail safely.
	unlisted bool

	// index is the command's position in the table.
	index             int
	succeeded, failed prometheus.Counter
}

const errLoading = "LOADING Redis is loading the dataset in memory"

func always([][]byte) bool { return true }

// singleKey returns a command that operates on one string key.
func singleKey(name string, arity int, does action, apply func(*op, *value)) command {
	return command{name: name, arity: arity, access: does, first: 1, last: 1, step: 1, apply: apply}
}

// multiKey returns a command that operates on several string keys, one every step arguments.
func multiKey(name string, arity int, does action, step int, apply func(*op, *value), join func(*call)) command {
	return command{name: name, arity: arity, access: does, first: 1, last: -1, step: step, apply: apply, join: join}
}

func (c command) acceptingAnyType() command {
	c.anyType = true
	return c
}

func (c command) blindIf(when func([][]byte) bool) command {
	c.blind = when
	return c
}

// revealing marks a write whose reply contains stored data if when returns true.
func (c command) revealing(when func([][]byte) bool) command {
	c.reveals = when
	return c
}

// commandTable returns all supported commands.
func commandTable() []command {
	return slices.Concat(sessionCommands(), keyspaceCommands(), streamCommands(), pubsubCommands(), []command{
		singleKey("get", 2, reads, get),
		singleKey("set", -3, writes, set).blindIf(setBlind).acceptingAnyType().revealing(setReturnsOld),
		singleKey("setnx", 3, writes, setNX).acceptingAnyType(),
		singleKey("setex", 4, writes, setEX(seconds)).blindIf(always).acceptingAnyType(),
		singleKey("psetex", 4, writes, setEX(millis)).blindIf(always).acceptingAnyType(),
		singleKey("getset", 3, writes, getSet).revealing(always),
		singleKey("getdel", 2, writes, getDel).revealing(always),
		singleKey("getex", -2, writes, getEX).revealing(always).acceptingAnyType(),
		singleKey("append", 3, writes, appendTo),
		singleKey("strlen", 2, reads, strLen),
		singleKey("getrange", 4, reads, getRange).acceptingAnyType(),
		singleKey("substr", 4, reads, getRange).acceptingAnyType(),
		singleKey("setrange", 4, writes, setRange).acceptingAnyType(),
		singleKey("incr", 2, writes, incr(1)).revealing(always),
		singleKey("decr", 2, writes, incr(-1)).revealing(always),
		singleKey("incrby", 3, writes, incrBy(1)).revealing(always).acceptingAnyType(),
		singleKey("decrby", 3, writes, incrBy(-1)).revealing(always).acceptingAnyType(),
		singleKey("incrbyfloat", 3, writes, incrByFloat).revealing(always),
		singleKey("expire", -3, writes, expire(seconds)).acceptingAnyType(),
		singleKey("pexpire", -3, writes, expire(millis)).acceptingAnyType(),
		singleKey("expireat", -3, writes, expire(atSeconds)).acceptingAnyType(),
		singleKey("pexpireat", -3, writes, expire(atMillis)).acceptingAnyType(),
		singleKey("ttl", 2, reads, ttl(seconds)).acceptingAnyType(),
		singleKey("pttl", 2, reads, ttl(millis)).acceptingAnyType(),
		singleKey("expiretime", 2, reads, ttl(atSeconds)).acceptingAnyType(),
		singleKey("pexpiretime", 2, reads, ttl(atMillis)).acceptingAnyType(),
		singleKey("persist", 2, writes, persist).acceptingAnyType(),
		multiKey("mget", -2, reads, 1, get, joinArray).acceptingAnyType(),
		multiKey("mset", -3, writes, 2, mset, joinOK).blindIf(always).acceptingAnyType(),
		anyTypeCommand("del", -2, writes, remove, dropStream, joinSum),
		anyTypeCommand("unlink", -2, writes, remove, dropStream, joinSum),
		anyTypeCommand("exists", -2, reads, exists, hasStream, joinSum),
		typeCommand(),
	})
}

// commands returns the commands indexed by lower-case name, with their metrics attached.
func commands(m *metrics) map[string]*command {
	found := map[string]*command{}
	for i, c := range commandTable() {
		c.index = i
		c.succeeded, c.failed = m.commands.WithLabelValues(c.name, "ok"), m.commands.WithLabelValues(c.name, "error")
		found[c.name] = &c
	}
	return found
}

// run validates a command and starts it. The reply may be completed asynchronously.
func (c *conn) run(k *call) {
	if len(k.args) == 0 {
		k.reply.fail("ERR " + c.ahead.rejected.Error())
		return
	}
	if k.command == nil {
		k.reply.fail(unknownCommandError(k.args))
		return
	}
	if !hasArity(k.args, k.command.arity) {
		k.reply.fail(arityError(k.command.name))
		return
	}
	if c.unauthenticated() && !k.command.allowedBeforeAuth() {
		k.reply.fail(errNoAuth)
		return
	}
	if c.inTransaction && !k.command.runsInTransaction() {
		k.reply.fail(errTransaction)
		return
	}
	if c.restricted(k.command) {
		k.reply.fail("ERR Can't execute '" + k.command.name +
			"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
		return
	}
	if c.meter != nil && k.command.access != "" {
		if err := c.checkQuota(k); err != nil {
			k.reply.brokerError(err)
			return
		}
	}
	switch {
	case k.command.run != nil:
		k.command.run(k)
		return
	case k.command.stream != nil && k.command.apply == nil:
		c.runStreamCommand(k)
		return
	}
	c.runStringCommand(k)
}

// find looks up a command by name, ignoring case. It returns nil for an unknown command.
func (c *conn) find(name []byte) *command {
	var lower [32]byte
	if len(name) > len(lower) {
		return nil
	}
	for i, b := range name {
		if 'A' <= b && b <= 'Z' {
			b += 'a' - 'A'
		}
		lower[i] = b
	}
	return c.s.commands[string(lower[:len(name)])]
}

// unknownCommandError returns the error text that Redis uses for an unknown command.
func unknownCommandError(args [][]byte) string {
	var said strings.Builder
	for _, a := range args[1:] {
		if said.Len() >= 128 {
			break
		}
		fmt.Fprintf(&said, "'%s' ", a[:min(len(a), 128-min(said.Len(), 127))])
	}
	return fmt.Sprintf("ERR unknown command '%s', with args beginning with: %s", args[0][:min(len(args[0]), 128)], said.String())
}

// runStringCommand checks permissions and submits one operation for each key of the command.
func (c *conn) runStringCommand(k *call) {
	cmd := k.command
	last := cmd.last
	if last < 0 {
		last += len(k.args)
	}
	n := (last-cmd.first)/cmd.step + 1
	if (len(k.args)-cmd.first)%cmd.step != 0 {
		k.reply.fail(arityError(cmd.name))
		return
	}
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	k.ops = slices.Grow(k.ops, n)[:n]
	if cmd.join != nil {
		k.split(n)
	}
	for i := range k.ops {
		o, at := &k.ops[i], cmd.first+i*cmd.step
		*o = op{call: k, keyLocation: c.db.locate(k.args[at]), args: k.args[at-1:], apply: cmd.apply, anyType: cmd.anyType, maxBytes: maxStringBytes, out: &k.reply}
		if cmd.join != nil {
			o.out = &k.parts[i]
		}
		err := c.permitCall(k, cmp.Or(o.strings, o.streams))
		if err == nil && cmd.stream != nil && o.strings != "" && o.streams != "" { // the key may be a stream as well
			err = c.permitCall(k, o.streams)
		}
		if err != nil {
			k.reply.brokerError(err)
			return
		}
		if o.strings == "" && cmd.stream == nil {
			k.reply.fail(errWrongType)
			return
		}
	}
	k.join = cmd.join
	if n == 1 && c.tryFastRead(&k.ops[0]) {
		return
	}
	k.begin(n)
	c.reads += n
	if cmd.stream != nil {
		c.submitStreamOps(k)
	}
	for i := range k.ops {
		o := &k.ops[i]
		if o.strings == "" {
			k.completePart()
			continue
		}
		o.blind = cmd.blind != nil && cmd.blind(k.args)
		c.db.keyQueues.submit(o, c.ahead.value())
	}
}

// runStreamCommand checks permissions and submits the command to the queue of its stream.
func (c *conn) runStreamCommand(k *call) {
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	at := c.db.locate(k.args[k.command.first])
	if at.streams == "" {
		k.reply.fail(errWrongType)
		return
	}
	if err := c.permitCall(k, at.streams); err != nil {
		k.reply.brokerError(err)
		return
	}
	k.streamOps = append(k.streamOps[:0], streamOp{call: k, run: k.command.stream, out: &k.reply})
	k.begin(1)
	if c.reads++; k.command.returnsEntries() {
		c.reads = maxRoundReads // a round holds at most one such reply
	}
	c.s.streams.submit(at.streams, at.key, &k.streamOps[0])
}

// returnsEntries reports whether the size of a stream command's reply depends on the stream.
func (c *command) returnsEntries() bool {
	switch c.name {
	case "xrange", "xrevrange", "xpending", "xclaim", "xautoclaim", "xinfo":
		return true
	}
	return false
}

// tryFastRead runs a read-only operation inline and reports whether it did. That requires a value that can be
// read without blocking. If this connection has commands in flight, the key must also have no active queue,
// because the client must see its own writes.
func (c *conn) tryFastRead(o *op) bool {
	if o.call.command.access != reads || o.strings == "" || c.pending.Load() > 1 && c.db.keyQueues.busy(&o.keyLocation) {
		return false
	}
	v := c.ahead.value()
	if v == nil {
		v = peek(c.s.broker, &o.keyLocation, &c.peeked)
	}
	if !v.Known || !v.Found && !c.s.streams.knownAbsent(&o.keyLocation) {
		return false
	}
	c.read = value{found: v.Found, bytes: v.Value, expiry: v.Expiry, clock: c.s.broker}
	o.apply(o, &c.read)
	c.read.bytes, v.Value = nil, nil
	return true
}

func joinArray(k *call) {
	if k.failed() {
		return
	}
	k.reply.array(len(k.parts))
	for i := range k.parts {
		k.reply.buf = append(k.reply.buf, k.parts[i].buf...)
	}
}

func joinOK(k *call) {
	if !k.failed() {
		k.reply.ok()
	}
}

func joinSum(k *call) {
	if k.failed() {
		return
	}
	sum := int64(0)
	for i := range k.ops {
		n := k.ops[i].n
		if len(k.streamOps) > 0 {
			n = max(n, k.streamOps[i].n)
		}
		sum += n
	}
	k.reply.int(sum)
}
