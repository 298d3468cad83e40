package redis

import (
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// lookahead holds pipelined commands that have been parsed but not started, so that their keys can be looked up
// together. All but the last read the value of a single string key. These never refill the read buffer, so the
// arguments of the later commands stay valid.
type lookahead struct {
	// args and commands hold the unstarted commands in [next, end). fault is the parse error that followed
	// them, if any.
	args      [keyindex.PrefetchKeys][][]byte
	commands  [keyindex.PrefetchKeys]*command
	next, end int
	fault     error
	// rejected is the reason why the parser skipped the last command, which then has no arguments.
	rejected error
	// values are the prefetched values for the first len(values) commands.
	values []kv.PeekResult
}

// readAhead reports whether a command is ready to run. If the lookahead is empty, it parses more commands and
// prefetches their keys together: about a third of a lookup is spent on CPU cache misses, and these can
// overlap.
func (c *conn) readAhead() bool {
	a := &c.ahead
	if a.next < a.end {
		return true
	}
	a.next, a.end = 0, 0
	a.forgetValues()
	for a.end < len(a.args) && a.fault == nil {
		args, whole, err := c.in.next(a.args[a.end][:0])
		if !whole {
			a.fault = err
			break
		}
		if c.setPartial(false); err != nil {
			c.logLimit(err)
			a.args[a.end], a.commands[a.end], a.rejected = nil, nil, err
			a.end++
			break
		}
		if len(args) == 0 {
			continue
		}
		a.args[a.end], a.commands[a.end] = args, c.find(args[0])
		if a.end++; c.unauthenticated() || !a.readsString(a.end-1) {
			break
		}
	}
	// Prefetch for reads only if no command is in flight, because a client must see its own writes. A write can
	// start from a stale value, since it is conditional on that value's version.
	if a.end > 1 && (a.commands[0].access == writes || c.pending.Load() == 1) {
		c.prefetch()
	}
	return a.end > 0
}

// readsString reports whether command i depends on the value of a single string key and has the same action
// (read or write) as the first command.
func (a *lookahead) readsString(i int) bool {
	cmd := a.commands[i]
	return cmd != nil && cmd.apply != nil && cmd.blind == nil && cmd.join == nil && len(a.args[i]) > 1 && cmd.access == a.commands[0].access
}

func (c *conn) prefetch() {
	a := &c.ahead
	topic := c.db.locate(a.args[0][1]).strings
	for i := 0; i < a.end && a.readsString(i); i++ {
		at := c.db.locate(a.args[i][1])
		if at.strings != topic {
			break
		}
		a.values = append(a.values, kv.PeekResult{Key: at.key})
	}
	c.s.broker.Peek(topic, a.values)
}

// pop moves the next command into k.
func (a *lookahead) pop(k *call) {
	k.args, a.args[a.next], k.command = a.args[a.next], k.args, a.commands[a.next]
	clear(a.args[a.next]) // do not keep a large read buffer alive
	a.next++
}

// value returns the prefetched value for the command popped last, or nil if there is none.
func (a *lookahead) value() *kv.PeekResult {
	if a.next > len(a.values) || !a.values[a.next-1].Known {
		return nil
	}
	return &a.values[a.next-1]
}

func (a *lookahead) forgetValues() {
	clear(a.values)
	a.values = a.values[:0]
}
