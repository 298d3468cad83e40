package redis

import (
	"errors"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// This file sends a transaction or script to the leader of its keys, and runs it there. The leader serves the clients of
// all brokers, so it declines one that is large or slow, and the client's broker runs that itself.

// maxDelegatedBytes limits the commands and the reply of a transaction that runs on another broker.
const maxDelegatedBytes = 64 << 10

// runOnLeader lets the leader of t's keys run its commands, and writes the reply. It returns false if nothing has
// happened, so that the transaction must run on this broker.
func (k *call) runOnLeader(t *api.RedisTransaction, commands []invocation, asArray bool) (done bool, err error) {
	c := k.conn
	var changes *scriptChanges
	res, err := c.redis.DelegateTxn(c.s.running, t, func() *api.RedisBlock {
		if asArray {
			changes = &scriptChanges{}
		}
		return k.blockOf(commands, t.Watches, changes)
	})
	if res.Committed && changes != nil {
		changes.applyTo(c.scripts())
	}
	k.reply.buf = append(k.reply.buf[:0], res.Reply...)
	return len(res.Reply) > 0 || err != nil, err
}

// blockOf returns the commands with the text of their scripts, so that only this broker's script cache decides about
// NOSCRIPT. changes is not nil for EXEC, and receives its new scripts. The result is nil if the commands must run here.
func (k *call) blockOf(commands []invocation, watches []api.RedisWatch, changes *scriptChanges) *api.RedisBlock {
	b, size := &api.RedisBlock{AsArray: changes != nil, RESP3: k.reply.resp3}, 0
	inner := &call{conn: k.conn, txn: &txnRun{scripts: changes}}
	for i := range watches {
		size += len(watches[i].Key) + queuedArgumentBytes
	}
	for _, one := range commands {
		args := one.args
		if inner.command, inner.args = one.command, args; one.command.isEval() {
			_, _, s := inner.parseEval()
			if s == nil {
				return nil
			}
			args = slices.Concat([][]byte{[]byte(strings.Replace(one.command.name, "sha", "", 1)), s.text}, args[2:])
		} else if one.command.isScripting() {
			return nil
		}
		for _, arg := range args {
			size += len(arg) + queuedArgumentBytes
		}
		if b.Commands = append(b.Commands, args); size > maxDelegatedBytes {
			return nil
		}
	}
	return b
}

// runDelegated implements api.RedisExecutor.
func (s *Server) runDelegated(tenant string, r *api.Redis, b *api.RedisBlock, watches []api.RedisWatch) api.RedisResult {
	c := &conn{s: s, redis: r, resp3: b.RESP3, delegated: true, memory: memoryAccount{server: s}}
	commands := make([]invocation, len(b.Commands))
	for i, args := range b.Commands {
		if len(args) == 0 {
			return api.RedisResult{}
		}
		// The other broker may run a later release, which has more commands.
		cmd := c.find(args[0])
		if cmd == nil || !cmd.runsInTxn() || !hasArity(args, cmd.arity) {
			return api.RedisResult{}
		}
		commands[i] = invocation{cmd, args}
	}
	if c.db = s.beginDelegated(tenant); c.db == nil {
		return api.RedisResult{}
	}
	defer s.tasks.Done()
	k := &call{conn: c, reply: reply{resp3: b.RESP3}}
	err := k.runAtomically(commands, watches, b.AsArray)
	// This broker may be short of memory, or not know a new topic yet.
	if errors.Is(err, api.ErrDeclined) || errors.Is(err, errTxnMemory) || status.CodeOf(err) == status.TopicNotFound {
		return api.RedisResult{}
	}
	if err != nil {
		k.reply.txnError(err)
	}
	return api.RedisResult{Reply: k.reply.buf, Committed: err == nil}
}

// beginDelegated returns a tenant's database, and makes Shutdown wait for a call of s.tasks.Done. It returns nil instead
// if the server is not serving.
func (s *Server) beginDelegated(tenant string) *database {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || !s.isReady() {
		return nil
	}
	s.tasks.Add(1)
	return s.databaseOf(tenant)
}
