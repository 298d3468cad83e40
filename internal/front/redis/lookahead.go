package redis

import (
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// lookahead has the commands that are read and not run yet. All but the last read a string, and none of those waits for input.
type lookahead struct {
	// Those from next to end are left. fault is what came behind them.
	args      [keytable.PrefetchKeys][][]byte
	commands  [keytable.PrefetchKeys]*command
	next, end int
	fault     error
	// values are what the keys of the first commands had.
	values []keys.Peeked
}

// readAhead says whether there is a command to run. It reads the keys of a pipeline together: a third of a read is waiting for
// memory, and several can wait at once.
func (c *conn) readAhead() bool {
	a := &c.ahead
	if a.next < a.end {
		return true
	}
	a.next, a.end = 0, 0
	a.forgetValues()
	for a.end < len(a.args) && a.fault == nil {
		args, whole, err := c.in.next(a.args[a.end][:0])
		if a.fault = err; !whole {
			break
		}
		if c.pause(false); len(args) == 0 {
			continue
		}
		a.args[a.end], a.commands[a.end] = args, c.find(args[0])
		if a.end++; c.stranger() || !a.readsString(a.end-1) {
			break
		}
	}
	// A client reads what it has written. A write is safe with an old value, since it has that as its condition.
	if a.end > 1 && (a.commands[0].does == writes || c.left.Load() == 1) {
		c.prefetch()
	}
	return a.end > 0
}

// readsString says whether a command reads one string, and writes only if the first one does.
func (a *lookahead) readsString(i int) bool {
	cmd := a.commands[i]
	return cmd != nil && cmd.apply != nil && cmd.blind == nil && cmd.join == nil && len(a.args[i]) > 1 && cmd.does == a.commands[0].does
}

func (c *conn) prefetch() {
	a := &c.ahead
	topic := c.db.home(a.args[0][1]).strings
	for i := 0; i < a.end && a.readsString(i); i++ {
		at := c.db.home(a.args[i][1])
		if at.strings != topic {
			break
		}
		a.values = append(a.values, keys.Peeked{Key: at.key})
	}
	c.s.broker.Peek(topic, a.values)
}

// pop moves the next command into a call.
func (a *lookahead) pop(k *call) {
	k.args, a.args[a.next], k.command = a.args[a.next], k.args, a.commands[a.next]
	clear(a.args[a.next]) // nothing here keeps a large buffer alive
	a.next++
}

// value is what the key of the command had that was popped last, nil if that is not known.
func (a *lookahead) value() *keys.Peeked {
	if a.next > len(a.values) || !a.values[a.next-1].Known {
		return nil
	}
	return &a.values[a.next-1]
}

func (a *lookahead) forgetValues() {
	clear(a.values)
	a.values = a.values[:0]
}
