package redis

import "bytes"

// lookahead holds the command that has been parsed but not started.
type lookahead struct {
	ready   bool
	args    [][]byte
	command *command
	// rejected is the reason why the parser skipped the command, which then has no arguments.
	rejected error
	// fault is the parse error that ends the connection, if any.
	fault error
}

// readAhead reports whether a command is ready to run, and parses one if necessary.
func (c *conn) readAhead() bool {
	a := &c.ahead
	for !a.ready && a.fault == nil {
		args, whole, err := c.in.next(a.args[:0])
		if !whole {
			a.fault = err
			break
		}
		if c.backlog.setPartial(false); err != nil {
			c.s.logLimit(c.nc, err)
			*a = lookahead{ready: true, rejected: err}
		} else if len(args) > 0 {
			a.ready, a.args, a.command = true, args, c.find(args[0])
		}
	}
	return a.ready
}

// pop moves the parsed command and its arguments into the call k, which will run it.
func (a *lookahead) pop(k *call) {
	k.args, a.args, k.command, a.ready = a.args, k.args, a.command, false
	clear(a.args) // do not keep a large read buffer alive
}

// mustWait reports whether the next command must wait for the commands in flight, because it could otherwise
// overtake them. No wait is needed within these classes, which are already executed in order: commands on
// string keys, commands on one stream, XADDs to the streams of one topic, and published messages.
func (c *conn) mustWait() bool {
	next, last := c.ahead.command, c.round.lastAccess
	switch {
	case next == nil || next.access == "" || last == nil || !c.keys.busy() && c.round.pending.Load() == 1:
		return false
	case next.respond != nil:
		return last.command.respond == nil
	case next.stream != nil && last.command.stream != nil:
		key := c.ahead.args[min(next.first, len(c.ahead.args)-1)]
		if len(last.args) <= last.command.first {
			return true
		}
		before := last.args[last.command.first]
		if next.name == "xadd" && last.command == next {
			return len(c.s.cfg.Prefixes) > 0 && c.redis.Locate(key).Streams != c.redis.Locate(before).Streams
		}
		return c.chain.crossesStreams() || !bytes.Equal(key, before)
	}
	return next != last.command || next.name != "publish"
}
