package redis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/server/api"
)

// action classifies a command as reading or writing data. It determines the flags that COMMAND reports and the
// event loop that runs the command, but not the permission that it needs.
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

	// These fields describe a command on string keys. The parse function, which may be nil, converts the
	// arguments for one key into a key operation. The respond function converts the operation's outcome into
	// the reply; see strings.go. anyType allows the key to hold a stream instead of failing with WRONGTYPE.
	// ignoresStreams makes a stream count as a missing key, and typeOnly is set if the command treats strings
	// and streams alike.
	parse                             parser
	respond                           func(*op, *api.KeyOutcome)
	anyType, ignoresStreams, typeOnly bool
	// kind selects the permission and quota that the command needs. A subcommand may override it. It is unused
	// for commands on string keys, which are checked per key operation.
	kind api.RedisAccess
	// join combines the per-key results of a multi-key command into one reply.
	join func(*call)
	// stream runs the command on one stream key.
	stream func(*streamTxn)
	// run handles a command that has no keys or that locates its keys itself.
	run func(*call)
	// inTxn runs the command inside a transaction, and also inside a script unless noScript is set. Commands on string
	// keys do not need inTxn. Any other command that lacks it is rejected in transactions and scripts.
	inTxn    func(*call)
	noScript bool

	// index is the command's position in the table.
	index             int
	succeeded, failed prometheus.Counter
}

const errLoading = "LOADING Redis is loading the dataset in memory"

// parser is a function that converts a command's arguments into an operation on one key, or returns an error
// reply.
type parser func(*op, *api.KeyWrite) (fault string)

// singleKey returns a command that operates on one string key.
func singleKey(name string, arity int, does action, parse parser, respond func(*op, *api.KeyOutcome)) command {
	return command{name: name, arity: arity, access: does, first: 1, last: 1, step: 1, parse: parse, respond: respond}
}

// multiKey returns a command that operates on several keys of any type. The step argument is the distance from
// one key to the next in the command's arguments.
func multiKey(name string, arity int, does action, step int, parse parser, respond func(*op, *api.KeyOutcome), join func(*call)) command {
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

// as returns a copy of the command with its access kind set, which selects the permission and quota that it
// needs.
func (c command) as(kind api.RedisAccess) command {
	c.kind = kind
	return c
}

// commandTable returns all supported commands.
func commandTable() []command {
	return slices.Concat(sessionCommands(), keyspaceCommands(), streamCommands(), pubsubCommands(), stringCommands(),
		multiKeyCommands(), transactionCommands(), scriptCommands())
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
	switch {
	case len(k.args) == 0:
		k.reply.fail("ERR " + c.ahead.rejected.Error())
	case k.command == nil:
		k.reply.fail(unknownCommandError(k.args))
	case !hasArity(k.args, k.command.arity):
		k.reply.fail(arityError(k.command.name))
	case c.unauthenticated() && !k.command.allowedBeforeAuth():
		k.reply.fail(errNoAuth)
	case c.txn.open && !k.command.controlsTransaction():
		c.enqueue(k)
	default:
		c.start(k)
		return
	}
	c.txn.rejected = c.txn.rejected || c.txn.open && k.reply.isError()
}

// start starts a valid command.
func (c *conn) start(k *call) {
	if c.restricted(k.command) {
		k.reply.fail("ERR Can't execute '" + k.command.name +
			"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
		return
	}
	k.kind = k.command.kind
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

// admit checks the client's permission and quota for a command on the topics. On failure it writes the error
// reply and returns false. An empty topic name means that the key cannot have the command's type, and yields
// WRONGTYPE.
func (k *call) admit(topics ...string) bool {
	c := k.conn
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return false
	}
	if slices.Contains(topics, "") {
		k.reply.fail(errWrongType)
		return false
	}
	err := c.redis.Admit(c.s.serving, k.kind, k.args[1:], topics...)
	if err != nil {
		k.reply.brokerError(err)
	}
	return err == nil
}

// runStringCommand checks permissions and quotas for a command on string keys, and queues it after the
// connection's earlier commands on string keys.
func (c *conn) runStringCommand(k *call) {
	cmd := k.command
	n := k.countKeys()
	if !k.hasWholePairs() {
		k.reply.fail(arityError(cmd.name))
		return
	}
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	if (c.redis.NeedsAdmission() || len(c.s.cfg.Prefixes) > 0) && !c.admitKeys(k, n) {
		return
	}
	if k.keys, k.join = n, cmd.join; cmd.ignoresStreams {
		k.reply.array(n)
	}
	k.atomic = n > 1 && k.canBeAtomic()
	c.keys.calls = append(c.keys.calls, k)
}

// countKeys returns the number of keys of a command on string keys.
func (k *call) countKeys() int {
	last := k.command.last
	if last < 0 {
		last += len(k.args)
	}
	return (last-k.command.first)/k.command.step + 1
}

// admitKeys checks permissions and quotas for all n keys of a command before any is executed. On failure it
// writes the error reply and returns false.
func (c *conn) admitKeys(k *call, n int) bool {
	var request api.KeyRequest
	o, w := &c.keys.probe, &c.keys.probeWrite
	defer func() { *o, *w = op{}, api.KeyWrite{} }()
	for i := range n {
		if fault := k.parseKey(i, o, w); fault != "" {
			k.reply.fail(fault)
			return false
		}
		if err := c.redis.AddKey(c.s.serving, &request, &o.RedisKey, w, k.command.typeOnly); err != nil {
			k.reply.brokerError(err)
			return false
		}
		if o.Strings == "" && !k.command.typeOnly {
			k.reply.fail(errWrongType)
			return false
		}
	}
	last, err := c.redis.AdmitKeys(c.s.serving, &request)
	if err != nil {
		k.reply.brokerError(err)
	} else if last {
		c.round.reads = maxRoundReads
	}
	return err == nil
}

// runStreamCommand checks permissions and quotas for a stream command, and submits it to the queue of its
// stream.
func (c *conn) runStreamCommand(k *call) {
	at := c.redis.Locate(k.args[k.command.first])
	if !k.admit(at.Streams) {
		return
	}
	k.streamOps = slices.Grow(k.streamOps[:0], 1)[:1]
	k.streamOps[0].reset(k, k.command.stream, &k.reply)
	k.begin(1)
	if c.round.reads++; k.command.returnsEntries() {
		c.round.reads = maxRoundReads // the reply may be large, so send it before starting more commands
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
