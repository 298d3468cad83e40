package redis

import "strings"

// streamCommands returns the commands that operate on streams.
func streamCommands() []command {
	one := func(name string, arity int, does action, run func(*streamTxn)) command {
		return command{name: name, arity: arity, access: does, first: 1, last: 1, step: 1, stream: run}
	}
	return []command{
		one("xadd", -5, writes, xadd),
		one("xlen", 2, reads, xlen),
		parsed("xrange", -4, reads, parseXRange, xrange),
		parsed("xrevrange", -4, reads, parseXRange, xrange),
		one("xtrim", -4, writes, xtrim),
		one("xdel", -3, writes, xdel),
		one("xsetid", -3, writes, xsetid),
		one("xack", -4, writes, xack),
		parsed("xpending", -3, reads, parseXPending, xpending),
		one("xclaim", -6, writes, xclaim).revealing(always),
		parsed("xautoclaim", -6, writes, parseXAutoClaim, xautoclaim).revealing(always),
		parsed("xgroup", -2, writes, parseXGroup, xgroup).withSubcommands(xgroupSubcommands),
		command{name: "xinfo", arity: -2, access: reads, step: 1, stream: xinfo, run: submitToStream}.
			withSubcommands(xinfoSubcommands),
		{name: "xread", arity: -4, access: reads, run: xreadCommand(false)},
		{name: "xreadgroup", arity: -7, access: writes, reveals: always, run: xreadCommand(true)},
	}
}

func submitToStream(k *call) { k.conn.runStreamCommand(k) }

// parsed returns a stream command whose arguments are validated before the type of its key, as in Redis.
func parsed[T any](name string, arity int, does action, parse func([][]byte) (T, string), run func(*streamTxn, T)) command {
	return command{
		name: name, arity: arity, access: does, first: 1, last: 1, step: 1,
		run: func(k *call) {
			if _, fault := parse(k.args); fault != "" {
				k.reply.fail(fault)
				return
			}
			submitToStream(k)
		},
		stream: func(t *streamTxn) {
			args, _ := parse(t.call.args)
			run(t, args)
		},
	}
}

// withSubcommands returns the command with a subcommand as its first argument and the key as its second.
func (c command) withSubcommands(all []subcommandUsage) command {
	run := c.run
	c.first, c.last = 2, 2
	c.run = func(k *call) {
		if k.checkSubcommand(all) {
			run(k)
		}
	}
	return c
}

// subcommandUsage describes a subcommand of XGROUP, XINFO or PUBSUB. arity is as in command, and usage is the
// line that HELP shows after the name.
type subcommandUsage struct {
	name  string
	arity int
	usage string
}

// checkSubcommand reports whether the call names one of the subcommands and has a valid number of arguments.
// Otherwise it writes the reply, which is the list of subcommands for HELP.
func (k *call) checkSubcommand(all []subcommandUsage) bool {
	name, parent := strings.ToLower(string(k.args[1])), strings.ToUpper(k.command.name)
	if name == "help" && len(k.args) == 2 {
		k.reply.array(len(all))
		for _, s := range all {
			k.reply.simple(strings.TrimSpace(parent + " " + strings.ToUpper(s.name) + " " + s.usage))
		}
		return false
	}
	known := name == "help"
	for _, s := range all {
		if s.name == name && (len(k.args) == s.arity || s.arity < 0 && len(k.args) >= -s.arity) {
			return true
		}
		known = known || s.name == name
	}
	if known {
		k.reply.fail("ERR wrong number of arguments for '" + k.command.name + "|" + name + "' command")
	} else {
		k.reply.fail("ERR unknown subcommand '" + string(k.args[1][:min(len(k.args[1]), 128)]) + "'. Try " + parent + " HELP.")
	}
	return false
}

// subcommandSyntaxError returns the error for invalid options of a known subcommand.
func subcommandSyntaxError(args [][]byte) string {
	return "ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try " +
		strings.ToUpper(string(args[0])) + " HELP."
}
