package redis

import (
	"bytes"
	"slices"
	"strings"
)

// commandCommand returns the handler of COMMAND, which describes the supported commands.
func commandCommand() func(*call) {
	run := subcommands(
		subcommand{"count", 2, "", func(k *call) { k.reply.int(int64(len(k.conn.s.listedCommands()))) }},
		// COMMAND DOCS returns an empty map, so interactive clients offer completion without help text.
		subcommand{"docs", -2, "[<command> ...]", func(k *call) { k.reply.mapHeader(0) }},
		subcommand{"info", -2, "[<command> ...]", commandInfo},
		subcommand{"list", -2, "[FILTERBY PATTERN|ACLCAT|MODULE <value>]", commandList},
		subcommand{"getkeys", -3, "<command> [<argument> ...]", commandGetKeys},
	)
	return func(k *call) {
		if len(k.args) == 1 {
			commandInfo(k)
			return
		}
		run(k)
	}
}

// listedCommands returns the commands that COMMAND reports.
func (s *Server) listedCommands() (list []*command) {
	for i := range s.table {
		list = append(list, &s.table[i])
	}
	return list
}

// maxCommandInfoNames limits COMMAND INFO, whose reply is far larger than its arguments.
const maxCommandInfoNames = 1024

func commandInfo(k *call) {
	list := k.conn.s.listedCommands()
	if len(k.args) > 2+maxCommandInfoNames {
		k.reply.fail("ERR too many command names: use COMMAND INFO without names to describe all commands")
		return
	}
	if len(k.args) > 2 {
		list = nil
		for _, name := range k.args[2:] {
			list = append(list, k.conn.find(name))
		}
	}
	k.reply.array(len(list))
	for _, cmd := range list {
		if cmd == nil {
			k.reply.null()
		} else {
			cmd.describe(&k.reply)
		}
	}
}

// hasMovableKeys reports whether the command's keys follow the keyword STREAMS.
func (c *command) hasMovableKeys() bool { return c.name == "xread" || c.name == "xreadgroup" }

func (c *command) hasKeys() bool { return c.first > 0 || c.hasMovableKeys() || c.isEval() }

func (c *command) isPubSub() bool {
	return c.isSubscription() || c.name == "publish" || c.name == "pubsub"
}

// isSubscription reports whether the command adds or removes subscriptions.
func (c *command) isSubscription() bool { return strings.HasSuffix(c.name, "subscribe") }

// flags returns the command's flags and ACL categories.
func (c *command) flags() (flags, categories []string) {
	switch {
	case c.isPubSub():
		return []string{"pubsub"}, []string{"@pubsub"}
	case c.allowedBeforeAuth():
		return []string{"no_auth"}, []string{"@connection"}
	case c.isEval() && c.access == reads:
		return []string{"readonly", "noscript", "movablekeys"}, []string{"@scripting"}
	case c.isEval():
		return []string{"noscript", "movablekeys"}, []string{"@scripting"}
	case c.isScripting():
		return []string{"noscript"}, []string{"@scripting"}
	case c.controlsTransaction(), c.name == "unwatch":
		return []string{"noscript"}, []string{"@transaction"}
	case c.access == "":
		return nil, nil
	}
	flags, categories = []string{"readonly"}, []string{"@read"}
	if c.access == writes {
		flags, categories = []string{"write"}, []string{"@write"}
	}
	if c.name[0] == 'x' {
		categories = append(categories, "@stream")
	}
	if c.hasMovableKeys() {
		return append(flags, "blocking", "movablekeys"), append(categories, "@blocking")
	}
	return flags, categories
}

// describe writes the ten fields with which Redis 7 describes a command.
func (c *command) describe(r *reply) {
	flags, categories := c.flags()
	r.array(10)
	r.text(c.name)
	r.int(int64(c.arity))
	r.statusSet(flags...)
	r.int(int64(c.first))
	r.int(int64(c.last))
	r.int(int64(c.step))
	r.statusSet(categories...)
	// The command has no tips (hints for clients and proxies).
	r.array(0)
	c.describeKeys(r)
	// No subcommands are listed.
	r.array(0)
}

// describeKeys writes the command's key specifications.
func (c *command) describeKeys(r *reply) {
	if !c.hasKeys() {
		r.array(0)
		return
	}
	beginSpec := func(name, typ string, fields int) {
		r.text(name)
		r.mapHeader(2)
		r.text("type")
		r.text(typ)
		r.text("spec")
		r.mapHeader(fields)
	}
	r.array(1)
	r.mapHeader(3)
	if r.text("flags"); c.access == writes {
		r.statusSet("RW")
	} else {
		r.statusSet("RO")
	}
	if c.isEval() {
		beginSpec("begin_search", "index", 1)
		r.intField("index", 2)
		beginSpec("find_keys", "keynum", 3)
		r.intField("keynumidx", 0)
		r.intField("firstkey", 1)
		r.intField("keystep", 1)
		return
	}
	last, step, limit := max(c.last-c.first, -1), c.step, 0
	if c.hasMovableKeys() {
		last, step, limit = -1, 1, 2
		beginSpec("begin_search", "keyword", 2)
		r.text("keyword")
		r.text("STREAMS")
		r.intField("startfrom", int64(c.streamsSearchStart()))
	} else {
		beginSpec("begin_search", "index", 1)
		r.intField("index", int64(c.first))
	}
	beginSpec("find_keys", "range", 3)
	r.intField("lastkey", int64(last))
	r.intField("keystep", int64(step))
	r.intField("limit", int64(limit))
}

// streamsSearchStart returns the index of the first argument that can be the keyword STREAMS.
func (c *command) streamsSearchStart() int {
	if c.name == "xreadgroup" {
		return 4
	}
	return 1
}

// keys returns the keys among args, which must have the command's arity.
func (c *command) keys(args [][]byte) (keys [][]byte) {
	if c.isEval() {
		keys, _, _ = splitEvalArgs(args)
		return keys
	}
	if c.hasMovableKeys() {
		for i := c.streamsSearchStart(); i < len(args); i++ {
			if bytes.EqualFold(args[i], []byte("streams")) {
				return args[i+1:][:len(args[i+1:])/2]
			}
		}
		return nil
	}
	for i := c.first; i > 0 && i < len(args) && (c.last < 0 || i <= c.last); i += c.step {
		keys = append(keys, args[i])
	}
	return keys
}

func commandGetKeys(k *call) {
	args := k.args[2:]
	switch cmd := k.conn.find(args[0]); {
	case cmd == nil:
		k.reply.fail("ERR Invalid command specified")
	case !cmd.hasKeys():
		k.reply.fail("ERR The command has no key arguments")
	case !hasArity(args, cmd.arity):
		k.reply.fail("ERR Invalid number of arguments specified for command")
	default:
		keys := cmd.keys(args)
		if len(keys) == 0 && !cmd.isEval() {
			k.reply.fail("ERR Invalid arguments specified for command")
			return
		}
		k.reply.array(len(keys))
		for _, key := range keys {
			k.reply.bulk(key)
		}
	}
}

func commandList(k *call) {
	filter, value := "pattern", []byte("*")
	if len(k.args) == 5 && bytes.EqualFold(k.args[2], []byte("filterby")) {
		filter, value = strings.ToLower(string(k.args[3])), bytes.ToLower(k.args[4])
	} else if len(k.args) != 2 {
		filter = ""
	}
	if filter != "pattern" && filter != "aclcat" && filter != "module" {
		k.reply.fail(errSyntax)
		return
	}
	var names []string
	for _, cmd := range k.conn.s.listedCommands() {
		_, categories := cmd.flags()
		if filter == "pattern" && matches(value, []byte(cmd.name)) || filter == "aclcat" && slices.Contains(categories, "@"+string(value)) {
			names = append(names, cmd.name)
		}
	}
	k.reply.texts(names...)
}
