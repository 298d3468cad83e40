package redis

import "github.com/quirelog/quire/internal/reading/keytable"

// lookahead is the memory for a look at the commands of a pipeline before they are run.
type lookahead struct {
	in         reader
	args, keys [][]byte
}

// prefetch tells the broker which strings a command and those behind it will read. A third of a read is waiting for memory,
// and several can wait at once.
func (c *conn) prefetch(k *call) {
	if c.in.start == c.in.end || c.stranger() || !c.readsString(k.args) {
		return
	}
	a, first := &c.ahead, c.db.home(k.args[1])
	a.in = reader{buf: c.in.buf, start: c.in.start, end: c.in.end, missing: -1, length: -1, spans: a.in.spans[:0]}
	a.in.end = min(a.in.end, a.in.start+idleBuffer/4) // large commands are not worth a second look
	a.keys = append(a.keys[:0], first.key)
	for range keytable.PrefetchKeys - 1 {
		var whole bool
		if a.args, whole, _ = a.in.next(a.args[:0]); !whole { // an error is found again
			break
		}
		if !c.readsString(a.args) {
			continue
		}
		if at := c.db.home(a.args[1]); at.strings == first.strings {
			a.keys = append(a.keys, at.key)
		}
	}
	c.s.broker.Prefetch(first.strings, a.keys)
	a.in.buf = nil // nothing here keeps a large buffer alive
	clear(a.args[:cap(a.args)])
	clear(a.keys)
}

func (c *conn) readsString(args [][]byte) bool {
	if len(args) < 2 {
		return false
	}
	cmd := c.find(args[0])
	return cmd != nil && cmd.apply != nil && cmd.blind == nil
}
