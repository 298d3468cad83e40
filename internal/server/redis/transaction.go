package redis

import "strings"

// Transactions are not supported. Rejecting only MULTI would not be safe: clients pipeline the whole
// transaction, so its commands would run although the client reports an error. Instead MULTI succeeds and
// every command in the transaction is rejected, which is how Redis handles commands that it cannot queue.

const errTransaction = "ERR transactions are not supported: send the commands without MULTI"

func multi(k *call) {
	if k.conn.inTransaction {
		k.reply.fail("ERR MULTI calls can not be nested")
		return
	}
	k.conn.inTransaction = true
	k.reply.ok()
}

func exec(k *call) {
	if k.endTransaction() {
		k.reply.fail("EXECABORT Transaction discarded because transactions are not supported.")
	}
}

func discard(k *call) {
	if k.endTransaction() {
		k.reply.ok()
	}
}

// endTransaction reports whether a transaction was open, and writes an error if none was.
func (k *call) endTransaction() bool {
	open := k.conn.inTransaction
	k.conn.inTransaction = false
	if !open {
		k.reply.fail("ERR " + strings.ToUpper(k.command.name) + " without MULTI")
	}
	return open
}

// runsInTransaction reports whether the command is run between MULTI and EXEC.
func (c *command) runsInTransaction() bool {
	switch c.name {
	case "multi", "exec", "discard", "quit", "reset":
		return true
	}
	return false
}
