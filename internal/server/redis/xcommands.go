package redis

import (
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// streamCommands returns the commands that operate on streams.
func streamCommands() []command {
	one := func(name string, arity int, does action, run func(*streamTxn)) command {
		return command{name: name, arity: arity, access: does, first: 1, last: 1, step: 1, stream: run}
	}
	return []command{
		one("xadd", -5, writes, xadd).as(api.RedisWrite),
		one("xlen", 2, reads, xlen),
		parsed("xrange", -4, reads, parseXRange, xrange),
		parsed("xrevrange", -4, reads, parseXRange, xrange),
		one("xtrim", -4, writes, xtrim).as(api.RedisDelete),
		one("xdel", -3, writes, xdel).as(api.RedisDelete),
		one("xsetid", -3, writes, xsetid).as(api.RedisWrite),
		one("xack", -4, writes, xack).as(api.RedisSettle),
		parsed("xpending", -3, reads, parseXPending, xpending),
		one("xclaim", -6, writes, xclaim).as(api.RedisConsume),
		parsed("xautoclaim", -6, writes, parseXAutoClaim, xautoclaim).as(api.RedisConsume),
		parsed("xgroup", -2, writes, parseXGroup, xgroup).withSubcommands(
			subcommand{name: "create", run: setKind(api.RedisJoin), arity: -5, usage: "key group id|$ [MKSTREAM] [ENTRIESREAD n]"},
			subcommand{name: "setid", run: setKind(api.RedisResetGroup), arity: -5, usage: "key group id|$ [ENTRIESREAD n]"},
			subcommand{name: "destroy", run: setKind(api.RedisDeleteGroup), arity: 4, usage: "key group"},
			subcommand{name: "createconsumer", run: setKind(api.RedisJoin), arity: 5, usage: "key group consumer"},
			subcommand{name: "delconsumer", run: setKind(api.RedisSettle), arity: 5, usage: "key group consumer"},
		),
		command{name: "xinfo", arity: -2, access: reads, step: 1, stream: xinfo, run: submitToStream}.withSubcommands(
			subcommand{name: "stream", arity: -3, usage: "key [FULL [COUNT n]]"},
			subcommand{name: "groups", arity: 3, usage: "key"},
			subcommand{name: "consumers", arity: 4, usage: "key group"},
		),
		{name: "xread", arity: -4, access: reads, run: xreadCommand(false)},
		{name: "xreadgroup", arity: -7, access: writes, kind: api.RedisConsume, run: xreadCommand(true)},
	}
}

func setKind(kind api.RedisAccess) func(*call) { return func(k *call) { k.kind = kind } }

func submitToStream(k *call) { k.conn.runStreamCommand(k) }

// parsed defines a stream command from a function that parses its arguments and one that runs it. As in Redis,
// invalid arguments are reported before the type of the key is checked.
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

// withSubcommands returns c configured to take a subcommand as its first argument and the key as its second.
// c's handler runs for every subcommand, after the subcommand's own handler if it has one.
func (c command) withSubcommands(list ...subcommand) command {
	for i := range list {
		first, then := list[i].run, c.run
		if list[i].run = then; first != nil {
			list[i].run = func(k *call) {
				first(k)
				then(k)
			}
		}
	}
	c.first, c.last, c.run = 2, 2, subcommands(list...)
	return c
}

// subcommandSyntaxError returns the error for invalid options of a known subcommand.
func subcommandSyntaxError(args [][]byte) string {
	return "ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try " +
		strings.ToUpper(string(args[0])) + " HELP."
}
