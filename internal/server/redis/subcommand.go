package redis

import (
	"bytes"
	"fmt"
	"strings"
)

// subcommand describes a subcommand, such as LIST in CLIENT LIST.
type subcommand struct {
	name string
	// arity counts the command and the subcommand too. A negative value -n means at least n.
	arity int
	// usage shows the arguments in the reply to HELP.
	usage string
	run   func(*call)
}

// subcommands returns a handler that dispatches on the first argument of a command such as CLIENT, which must
// have at least one argument. It adds a HELP subcommand.
func subcommands(list ...subcommand) func(*call) {
	list = append(list, subcommand{"help", 2, "", func(k *call) {
		k.reply.array(len(list) + 1)
		k.reply.simple(strings.ToUpper(k.command.name) + " supports these subcommands:")
		for _, sub := range list {
			k.reply.simple(strings.TrimSpace(strings.ToUpper(sub.name) + " " + sub.usage))
		}
	}})
	return func(k *call) {
		for _, sub := range list {
			switch {
			case !bytes.EqualFold(k.args[1], []byte(sub.name)):
				continue
			case hasArity(k.args, sub.arity):
				k.subcommand = sub.name
				sub.run(k)
			default:
				k.reply.fail(arityError(k.command.name + "|" + sub.name))
			}
			return
		}
		k.reply.fail(fmt.Sprintf("ERR unknown subcommand '%.128s'. Try %s HELP.", k.args[1], strings.ToUpper(k.command.name)))
	}
}

// hasArity reports whether there are arity arguments or, if arity is negative, at least -arity.
func hasArity(args [][]byte, arity int) bool {
	return len(args) == arity || arity < 0 && len(args) >= -arity
}

func arityError(name string) string {
	return "ERR wrong number of arguments for '" + name + "' command"
}
