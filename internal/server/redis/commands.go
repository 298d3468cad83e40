package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/replication/leader"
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

	// parse and respond translate the command for one string key; see strings.go. parse may be nil. anyType
	// allows the key to hold a stream instead of failing with WRONGTYPE. ignoresStreams makes a stream count as
	// a missing key, and typeOnly is set if the command treats strings and streams alike.
	parse                             parser
	respond                           func(*op, *leader.KeyOutcome)
	anyType, ignoresStreams, typeOnly bool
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

// parser fills in the key operation of a command, or returns an error reply.
type parser func(*op, *leader.KeyWrite) (fault string)

// singleKey returns a command that operates on one string key.
func singleKey(name string, arity int, does action, parse parser, respond func(*op, *leader.KeyOutcome)) command {
	return command{name: name, arity: arity, access: does, first: 1, last: 1, step: 1, parse: parse, respond: respond}
}

// multiKey returns a command that operates on several keys of any type, one every step arguments.
func multiKey(name string, arity int, does action, step int, parse parser, respond func(*op, *leader.KeyOutcome), join func(*call)) command {
	c := singleKey(name, arity, does, parse, respond)
	c.last, c.step, c.join, c.anyType = -1, step, join, true
	return c
}

func (c command) acceptingAnyType() command {
	c.anyType = true
	return c
}

func (c command) ignoringStreams() command {
	c.ignoresStreams = true
	return c
}

func (c command) onTypeOnly() command {
	c.anyType, c.typeOnly = true, true
	return c
}

// revealing marks a write whose reply contains stored data if when returns true.
func (c command) revealing(when func([][]byte) bool) command {
	c.reveals = when
	return c
}

// commandTable returns all supported commands.
func commandTable() []command {
	return slices.Concat(sessionCommands(), keyspaceCommands(), streamCommands(), pubsubCommands(), stringCommands())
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
	case k.command.stream != nil:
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

// runStringCommand checks permissions and queues the command in the key pipeline.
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
	for i := range n {
		at := c.db.locate(k.args[cmd.first+i*cmd.step])
		err := c.permitCall(k, cmp.Or(at.strings, at.streams))
		if err == nil && cmd.typeOnly && at.strings != "" && at.streams != "" { // the key may be a stream as well
			err = c.permitCall(k, at.streams)
		}
		if err != nil {
			k.reply.brokerError(err)
			return
		}
		if at.strings == "" && !cmd.typeOnly {
			k.reply.fail(errWrongType)
			return
		}
	}
	if k.db, k.keys, k.join = c.db, n, cmd.join; cmd.ignoresStreams {
		k.reply.array(n)
	}
	c.keys.calls = append(c.keys.calls, k)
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
	k.streamOps[0].at = at
	c.chain.add(&k.streamOps[0])
}

// returnsEntries reports whether the size of a stream command's reply depends on the stream.
func (c *command) returnsEntries() bool {
	switch c.name {
	case "xrange", "xrevrange", "xpending", "xclaim", "xautoclaim", "xinfo":
		return true
	}
	return false
}
