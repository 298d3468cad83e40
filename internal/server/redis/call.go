package redis

import (
	"slices"
	"sync/atomic"

	"github.com/quirelog/quire/internal/server/api"
)

// call is one invocation of a command on a connection.
type call struct {
	conn    *conn
	command *command
	args    [][]byte
	reply   reply
	// subcommand is the name of the subcommand that ran, or empty.
	subcommand string
	// silent suppresses the reply.
	silent bool
	// kind selects the permission and quota that this call needs; see command.kind.
	kind api.RedisAccess
	// These fields are for commands on string keys. keys is the number of keys. sum accumulates an integer
	// reply over the keys, and outcome combines their errors. partlySent is set once the start of the reply has
	// been sent.
	keys       int
	sum        int64
	outcome    outcome
	partlySent bool
	// atomic is set for an MSET or MGET whose keys are written or read together.
	atomic bool
	// txn is the transaction or script that the command is part of, or nil.
	txn *txnRun
	// streamOps are the command's operations on streams, and parts holds their replies. pending counts the
	// unfinished operations. join, if not nil, builds the reply from their results.
	streamOps []streamOp
	parts     []reply
	pending   atomic.Int32
	join      func(*call)
}

// begin marks the command as in flight with n asynchronous operations. Each must call completePart.
func (k *call) begin(n int) {
	k.pending.Store(int32(n))
	k.conn.round.pending.Add(1)
}

// split allocates a separate reply for each of the command's n operations.
func (k *call) split(n int) {
	k.parts = slices.Grow(k.parts[:0], n)[:n]
	for i := range k.parts {
		k.parts[i] = reply{buf: k.parts[i].buf[:0], resp3: k.reply.resp3}
	}
}

// completePart marks one operation of the command as finished, and wakes the connection's goroutine if no
// started command remains unfinished. It may be called from any goroutine.
func (k *call) completePart() {
	if k.pending.Add(-1) == 0 {
		k.conn.completeStep()
	}
}

// count records the command's success or failure in the metrics.
func (k *call) count() {
	if k.command == nil {
		return
	}
	if k.reply.isError() {
		k.command.failed.Inc()
		return
	}
	k.command.succeeded.Inc()
}
