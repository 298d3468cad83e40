package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// action is what a command does to a topic.
type action string

// The actions.
const (
	reads  action = "read"
	writes action = "write"
)

// command is one that clients may send.
type command struct {
	name string
	// arity is how many arguments it has with its name; negative is at least so many.
	arity int
	does  action
	// first, last and step say which arguments are keys, as COMMAND does: a negative last counts from the end.
	first, last, step int

	// apply is what it does to a string. blind, if not nil, says that what the key has does not matter, any that it may
	// be a stream.
	apply func(*op, *value)
	blind func(args [][]byte) bool
	any   bool
	// reveals, if not nil, reports whether a write also returns stored data, and so needs the read permission.
	reveals func(args [][]byte) bool
	// join makes one answer of those for several keys.
	join func(*call)
	// stream is what it does to a stream.
	stream func(*turn)
	// run answers a command that is about no key, or about keys in places of its own.
	run func(*call)

	succeeded, failed prometheus.Counter
}

const errLoading = "LOADING Redis is loading the dataset in memory"

func always([][]byte) bool { return true }

// key is a command for one string.
func key(name string, arity int, does action, apply func(*op, *value)) command {
	return command{name: name, arity: arity, does: does, first: 1, last: 1, step: 1, apply: apply}
}

// all is a command for several strings.
func all(name string, arity int, does action, step int, apply func(*op, *value), join func(*call)) command {
	return command{name: name, arity: arity, does: does, first: 1, last: -1, step: step, apply: apply, join: join}
}

func (c command) ofAny() command {
	c.any = true
	return c
}

func (c command) blindly(when func([][]byte) bool) command {
	c.blind = when
	return c
}

// revealing marks a write whose reply contains stored data if when returns true.
func (c command) revealing(when func([][]byte) bool) command {
	c.reveals = when
	return c
}

// commandTable has all commands.
func commandTable() []command {
	return slices.Concat(sessionCommands(), keyspaceCommands(), streamCommands(), pubsubCommands(), []command{
		key("get", 2, reads, get),
		key("set", -3, writes, set).blindly(setBlind).ofAny().revealing(setReturnsOld),
		key("setnx", 3, writes, setNX).ofAny(),
		key("setex", 4, writes, setEX(seconds)).blindly(always).ofAny(),
		key("psetex", 4, writes, setEX(millis)).blindly(always).ofAny(),
		key("getset", 3, writes, getSet).revealing(always),
		key("getdel", 2, writes, getDel).revealing(always),
		key("getex", -2, writes, getEX).revealing(always),
		key("append", 3, writes, appendTo),
		key("strlen", 2, reads, strLen),
		key("getrange", 4, reads, getRange),
		key("substr", 4, reads, getRange),
		key("setrange", 4, writes, setRange),
		key("incr", 2, writes, incr(1)).revealing(always),
		key("decr", 2, writes, incr(-1)).revealing(always),
		key("incrby", 3, writes, incrBy(1)).revealing(always),
		key("decrby", 3, writes, incrBy(-1)).revealing(always),
		key("incrbyfloat", 3, writes, incrByFloat).revealing(always),
		key("expire", -3, writes, expire(seconds)).ofAny(),
		key("pexpire", -3, writes, expire(millis)).ofAny(),
		key("expireat", -3, writes, expire(atSeconds)).ofAny(),
		key("pexpireat", -3, writes, expire(atMillis)).ofAny(),
		key("ttl", 2, reads, ttl(seconds)).ofAny(),
		key("pttl", 2, reads, ttl(millis)).ofAny(),
		key("expiretime", 2, reads, ttl(atSeconds)).ofAny(),
		key("pexpiretime", 2, reads, ttl(atMillis)).ofAny(),
		key("persist", 2, writes, persist).ofAny(),
		all("mget", -2, reads, 1, get, joinArray).ofAny(),
		all("mset", -3, writes, 2, mset, joinOK).blindly(always).ofAny(),
		both("del", -2, writes, remove, dropStream, joinSum),
		both("unlink", -2, writes, remove, dropStream, joinSum),
		both("exists", -2, reads, exists, hasStream, joinSum),
		typeCommand(),
	})
}

// commands finds them by their name, which is in lower case.
func commands(m *metrics) map[string]*command {
	found := map[string]*command{}
	for _, c := range commandTable() {
		c.succeeded, c.failed = m.commands.WithLabelValues(c.name, "ok"), m.commands.WithLabelValues(c.name, "error")
		found[c.name] = &c
	}
	return found
}

// run begins a command. Its answer may come later.
func (c *conn) run(k *call) {
	if k.command == nil {
		k.reply.fail(unknown(k.args))
		return
	}
	if n := k.command.arity; n > 0 && len(k.args) != n || len(k.args) < -n {
		k.reply.fail("ERR wrong number of arguments for '" + k.command.name + "' command")
		return
	}
	if c.stranger() && !k.command.early() {
		k.reply.fail(errNoAuth)
		return
	}
	if c.inTransaction && !k.command.endsTransaction() {
		k.reply.fail(errTransaction)
		return
	}
	if c.restricted(k.command) {
		k.reply.fail("ERR Can't execute '" + k.command.name +
			"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
		return
	}
	if c.meter != nil && k.command.does != "" {
		if err := c.checkQuota(k); err != nil {
			k.reply.fault(err)
			return
		}
	}
	switch {
	case k.command.run != nil:
		k.command.run(k)
		return
	case k.command.stream != nil && k.command.apply == nil:
		c.streamed(k)
		return
	}
	c.keyed(k)
}

// find gives the command of a name in any case.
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

// unknown is what Redis says of a command that it does not know.
func unknown(args [][]byte) string {
	var said strings.Builder
	for _, a := range args[1:] {
		if said.Len() >= 128 {
			break
		}
		fmt.Fprintf(&said, "'%s' ", a[:min(len(a), 128-min(said.Len(), 127))])
	}
	return fmt.Sprintf("ERR unknown command '%s', with args beginning with: %s", args[0][:min(len(args[0]), 128)], said.String())
}

// keyed applies a command to its keys.
func (c *conn) keyed(k *call) {
	cmd := k.command
	last := cmd.last
	if last < 0 {
		last += len(k.args)
	}
	n := (last-cmd.first)/cmd.step + 1
	if (len(k.args)-cmd.first)%cmd.step != 0 {
		k.reply.fail("ERR wrong number of arguments for '" + cmd.name + "' command")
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
		*o = op{call: k, home: c.db.home(k.args[at]), args: k.args[at-1:], apply: cmd.apply, any: cmd.any, most: maxString, out: &k.reply}
		if cmd.join != nil {
			o.out = &k.parts[i]
		}
		err := c.permitCall(k, cmp.Or(o.strings, o.streams))
		if err == nil && cmd.stream != nil && o.strings != "" && o.streams != "" { // the key may be a stream as well
			err = c.permitCall(k, o.streams)
		}
		if err != nil {
			k.reply.fault(err)
			return
		}
		if o.strings == "" && cmd.stream == nil {
			k.reply.fail(errWrongType)
			return
		}
	}
	k.join = cmd.join
	if n == 1 && c.now(&k.ops[0]) {
		return
	}
	k.begin(n)
	c.reads += n
	if cmd.stream != nil {
		c.alsoStreams(k)
	}
	for i := range k.ops {
		o := &k.ops[i]
		if o.strings == "" {
			k.settle()
			continue
		}
		o.blind = cmd.blind != nil && cmd.blind(k.args)
		c.db.lanes.submit(o, c.ahead.value())
	}
}

// streamed applies a command to its stream.
func (c *conn) streamed(k *call) {
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	at := c.db.home(k.args[k.command.first])
	if at.streams == "" {
		k.reply.fail(errWrongType)
		return
	}
	if err := c.permitCall(k, at.streams); err != nil {
		k.reply.fault(err)
		return
	}
	k.streamOps = append(k.streamOps[:0], streamOp{call: k, run: k.command.stream, out: &k.reply})
	k.begin(1)
	c.reads++
	c.s.streams.submit(at.streams, at.key, &k.streamOps[0])
}

// now answers a command that only reads, if the value is at hand and nobody is changing it: this connection might,
// and reads what it has written.
func (c *conn) now(o *op) bool {
	if o.call.command.does != reads || o.strings == "" || c.left.Load() > 1 && c.db.lanes.busy(&o.home) {
		return false
	}
	v := c.ahead.value()
	if v == nil {
		v = peek(c.s.broker, &o.home, &c.peeked)
	}
	if !v.Known || !v.Found && !c.s.streams.surelyNone(&o.home) {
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
