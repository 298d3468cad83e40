package redis

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// This file implements MULTI, EXEC, DISCARD, WATCH and UNWATCH. EXEC runs the queued commands as in atomic.go.

func transactionCommands() []command {
	return []command{
		{name: "multi", arity: 1, run: multi},
		{name: "exec", arity: 1, access: writes, run: exec},
		{name: "discard", arity: 1, run: discard},
		{name: "watch", arity: -2, access: reads, first: 1, last: -1, step: 1, run: watch},
		{name: "unwatch", arity: 1, run: unwatch, inTxn: func(k *call) { k.reply.ok() }, noScript: true},
	}
}

const (
	// maxQueuedBytes limits the queued commands and watched keys of a connection. Each argument counts as its length
	// plus queuedArgumentBytes.
	maxQueuedBytes      = 64 << 20
	queuedArgumentBytes = 64
)

// transaction is a connection's queued commands and watched keys.
type transaction struct {
	// open is set between MULTI and EXEC or DISCARD.
	open    bool
	queued  []invocation
	watches []api.RedisWatch
	// rejected is set if a command could not be queued, so that EXEC must fail.
	rejected bool
	// lostWatches is set if the client has logged in to another tenant since WATCH, so that EXEC must return nil.
	lostWatches bool
	bytes       int
	memory      reservation
}

// end forgets the queued commands and the watched keys, and returns their memory to the connection's account.
func (t *transaction) end(a *memoryAccount) {
	t.memory.release(a)
	*t = transaction{}
}

// loseWatches forgets the watched keys, and makes the transaction that they guard fail.
func (t *transaction) loseWatches(a *memoryAccount) {
	lost := t.lostWatches || len(t.watches) > 0
	t.end(a)
	t.lostWatches = lost
}

// keep copies a command's arguments out of the read buffer, and counts them against the memory limits of the
// connection's transaction. If they exceed a limit, keep writes the error reply and returns nil.
func (k *call) keep(args [][]byte) [][]byte {
	t, size := &k.conn.txn, 0
	for _, arg := range args {
		size += len(arg) + queuedArgumentBytes
	}
	if t.bytes+size > maxQueuedBytes {
		k.reply.fail(fmt.Sprintf("ERR the commands of a transaction must have at most %d MiB: split it", maxQueuedBytes>>20))
		return nil
	}
	if err := t.memory.grow(&k.conn.memory, t.bytes+size); err != nil {
		k.reply.txnError(err)
		return nil
	}
	t.bytes += size
	kept, all := make([][]byte, len(args)), bytes.Join(args, nil)
	for i, arg := range args {
		kept[i], all = all[:len(arg):len(arg)], all[len(arg):]
	}
	return kept
}

func multi(k *call) {
	if k.conn.txn.open {
		k.reply.fail("ERR MULTI calls can not be nested")
		return
	}
	k.conn.txn.open = true
	k.reply.ok()
}

// controlsTransaction reports whether the command runs at once between MULTI and EXEC, instead of being queued.
func (c *command) controlsTransaction() bool {
	switch c.name {
	case "multi", "exec", "discard", "watch", "quit", "reset":
		return true
	}
	return false
}

// enqueue adds a command to the open transaction, after checking that it is permitted.
func (c *conn) enqueue(k *call) {
	switch {
	case !k.command.runsInTxn():
		k.reply.fail("ERR '" + k.command.name + "' is not supported inside a transaction: send it outside MULTI")
	case !c.s.isReady():
		k.reply.fail(errLoading)
	case c.txn.rejected:
		k.reply.simple("QUEUED") // EXEC will fail, so the command need not be kept
	default:
		if err := k.authorize(); err != nil {
			k.reply.brokerError(err)
		} else if args := k.keep(k.args); args != nil {
			c.txn.queued = append(c.txn.queued, invocation{k.command, args})
			k.reply.simple("QUEUED")
		}
	}
}

func exec(k *call) {
	c := k.conn
	if !k.requireTransaction() {
		return
	}
	defer c.txn.end(&c.memory)
	if c.txn.rejected {
		k.reply.fail("EXECABORT Transaction discarded because of previous errors.")
		return
	}
	if c.txn.lostWatches {
		k.reply.nullArray()
		return
	}
	if err := k.runAtomically(c.txn.queued, c.txn.watches, true); err != nil {
		k.reply.txnError(err)
	}
}

func discard(k *call) {
	if k.requireTransaction() {
		k.conn.txn.end(&k.conn.memory)
		k.reply.ok()
	}
}

// requireTransaction reports whether a transaction is open, and writes an error if none is.
func (k *call) requireTransaction() bool {
	if !k.conn.txn.open {
		k.reply.fail("ERR " + strings.ToUpper(k.command.name) + " without MULTI")
	}
	return k.conn.txn.open
}

func watch(k *call) {
	c := k.conn
	switch {
	case c.txn.open:
		k.reply.fail("ERR WATCH inside MULTI is not allowed")
		return
	case !c.s.isReady():
		k.reply.fail(errLoading)
		return
	case len(c.txn.watches)+len(k.args)-1 > api.MaxAtomicOps:
		k.reply.fail(fmt.Sprintf("ERR a connection can watch at most %d keys", api.MaxAtomicOps))
		return
	}
	names := k.keep(k.args[1:])
	if names == nil {
		return
	}
	keys := make([]api.RedisKey, len(names))
	for i, name := range names {
		keys[i] = c.redis.Locate(name)
	}
	watches, err := c.redis.WatchKeys(c.s.serving, keys)
	if err != nil {
		k.reply.txnError(err)
		return
	}
	c.txn.watches = append(c.txn.watches, watches...)
	k.reply.ok()
}

func unwatch(k *call) {
	k.conn.txn.end(&k.conn.memory)
	k.reply.ok()
}
