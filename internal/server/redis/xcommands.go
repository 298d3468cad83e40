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
		parsed("xgroup", -2, writes, parseXGroup, xgroup).withSubcommands(
			subcommand{name: "create", arity: -5, usage: "key group id|$ [MKSTREAM] [ENTRIESREAD n]"},
			subcommand{name: "setid", arity: -5, usage: "key group id|$ [ENTRIESREAD n]"},
			subcommand{name: "destroy", arity: 4, usage: "key group"},
			subcommand{name: "createconsumer", arity: 5, usage: "key group consumer"},
			subcommand{name: "delconsumer", arity: 5, usage: "key group consumer"},
		),
		command{name: "xinfo", arity: -2, access: reads, step: 1, stream: xinfo, run: submitToStream}.withSubcommands(
			subcommand{name: "stream", arity: -3, usage: "key [FULL [COUNT n]]"},
			subcommand{name: "groups", arity: 3, usage: "key"},
			subcommand{name: "consumers", arity: 4, usage: "key group"},
		),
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

// withSubcommands returns the command with one of the subcommands as its first argument and the key as its
// second. The command's handler serves all of them.
func (c command) withSubcommands(list ...subcommand) command {
	for i := range list {
		list[i].run = c.run
	}
	c.first, c.last, c.run = 2, 2, subcommands(list...)
	return c
}

// subcommandSyntaxError returns the error for invalid options of a known subcommand.
func subcommandSyntaxError(args [][]byte) string {
	return "ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try " +
		strings.ToUpper(string(args[0])) + " HELP."
}
