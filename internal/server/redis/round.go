package redis

import (
	"sync/atomic"
)

// Limits of a round, the batch of pipelined commands that a connection starts before it replies. Further
// commands wait until the replies have been sent.
const (
	maxRound      = 4096    // commands
	maxRoundBytes = 1 << 20 // bytes of completed replies
	maxRoundReads = 64      // operations whose reply or stored size is not known yet
)

// maxIdleCalls and maxIdleBytes limit the calls and reply buffers that a connection keeps for reuse.
const (
	maxIdleCalls = 64
	maxIdleBytes = 16 << 10
)

// round holds the pipelined commands that a connection has started and not yet answered.
type round struct {
	// calls[:used] are those commands. The rest are kept for reuse.
	calls []*call
	used  int
	// pending counts the commands that have been started but have not finished, plus one until the connection's
	// goroutine begins to wait for them. The command that brings it to zero sends on done.
	pending atomic.Int32
	done    chan struct{}
	// lastAccess is the most recently started command that uses a topic; it determines whether the next command must
	// wait for the earlier ones to finish.
	lastAccess *call
	// size is the total size of the replies that are complete but not sent yet. reads counts the started operations
	// whose size is not known in advance.
	size, reads int
}

// full reports whether no more commands may start until the replies have been sent.
func (r *round) full() bool {
	return r.used >= maxRound || r.size >= maxRoundBytes || r.reads >= maxRoundReads
}

// nextCall returns an empty call for the next command of c, reusing that of an already answered command if possible.
func (r *round) nextCall(c *conn) *call {
	if r.used == len(r.calls) {
		r.calls = append(r.calls, &call{conn: c})
	}
	k := r.calls[r.used]
	k.reply.buf, k.reply.resp3 = k.reply.buf[:0], c.resp3
	k.streamOps, k.parts, k.join, k.command, k.subcommand = k.streamOps[:0], k.parts[:0], nil, nil, ""
	k.keys, k.sum, k.outcome, k.partlySent, k.atomic = 0, 0, outcome{}, false, false
	k.pending.Store(0)
	return k
}

// reset empties the round after its replies have been written. large is set if the calls refer to a large buffer or
// have many operations, and so must not be reused.
func (r *round) reset(large bool) {
	if large {
		r.calls = nil
	}
	if len(r.calls) > maxIdleCalls {
		clear(r.calls[maxIdleCalls:])
		r.calls = r.calls[:maxIdleCalls]
	}
	r.used, r.size, r.reads, r.lastAccess = 0, 0, 0, nil
}
