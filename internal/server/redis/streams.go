package redis

import (
	"github.com/quirelog/quire/internal/server/api"
)

// watch returns a channel that receives a value when one of the streams may have new entries. The caller must
// call unwatch.
func (c *conn) watch(keys [][]byte) (woken <-chan struct{}, unwatch func()) {
	wake := make(chan struct{}, 1)
	stops := make([]func(), len(keys))
	for i, key := range keys {
		stops[i] = c.redis.Watch(c.redis.Locate(key), wake)
	}
	return wake, func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// streamOp is a command's operation on one stream.
type streamOp struct {
	call    *call
	run     func(*streamTxn)
	out     *reply
	request api.RedisOp
	err     error
	// changed reports whether the command changed the stream. It is meaningful only if err is nil.
	changed bool
	// reserved is the part of the reply that is counted against Config.CommandMemory.
	reserved int
	// none is set if a read found no entries, so that the command may block.
	none bool
	// at locates the stream's topic and key. It is set only if the operation is ordered through its
	// connection's streamChain.
	at api.RedisKey
	// view is the streamTxn that is passed to the command's handler. It is stored here to save an allocation.
	view streamTxn
}

// reset prepares o to run the command k on one of its streams, using the given handler and reply buffer.
func (o *streamOp) reset(k *call, run func(*streamTxn), out *reply) {
	*o = streamOp{call: k, run: run, out: out, request: api.RedisOp{Handler: o, Access: k.kind, Args: k.args[1:]}}
}

// Run implements api.RedisHandler.
func (o *streamOp) Run(t *api.RedisTxn) (replyBytes int) {
	o.discardReply()
	o.view = streamTxn{RedisCommands: t.Commands(), streamOp: o, txn: t}
	o.run(&o.view)
	if t.Fault == nil {
		t.Fault = o.view.fault
	}
	if t.Fault != nil {
		o.discardReply() // the operations that run next may need the memory
	}
	o.view = streamTxn{} // an idle connection must not keep an evicted stream in memory
	return len(o.out.buf)
}

// Done implements api.RedisHandler.
func (o *streamOp) Done(changed bool, err error) {
	if o.changed, o.err = changed, err; err != nil {
		o.discardReply()
		o.out.brokerError(err)
	}
	o.Accepted()
	o.call.completePart()
}

// streamTxn is the context in which a command handler runs: the stream with its commands, and the operation.
type streamTxn struct {
	api.RedisCommands
	*streamOp
	txn *api.RedisTxn
	// fault, if set, is the error that the client receives instead of the reply. The command's changes to the
	// stream are then discarded.
	fault error
}

// fields returns the encoded fields of an entry. On failure it sets t.fault and returns nil.
func (t *streamTxn) fields(e *api.RedisEntry) []byte {
	fields := t.txn.Fields(e)
	if t.txn.Fault != nil {
		t.fault = t.txn.Fault
	}
	return fields
}

// rejected reports whether a stream command returned an error, and if so writes it as the reply.
func (t *streamTxn) rejected(err error) bool {
	if err != nil {
		t.out.fail(err.Error())
	}
	return err != nil
}
