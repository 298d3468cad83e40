package redis

import (
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// This file runs commands against an api.RedisView: the commands of a MULTI/EXEC block or a script, and commands such
// as RENAME that are a small transaction by themselves. Commands on string keys use the same functions to parse
// arguments and write replies as in the key pipeline.

// maxTxnBytes limits the memory of one run of a transaction: the values that it reads, its reply and its scripts.
const maxTxnBytes = 128 << 20

// txnFault is the error reply of a transaction or script that had no effect.
type txnFault string

func (f txnFault) Error() string { return string(f) }

const (
	errChangesStream = txnFault("ERR a stream cannot be replaced, renamed or deleted atomically; nothing was changed")
	errTxnMemory     = txnFault("TRYAGAIN memory limit for transactions and scripts reached across all clients")
	errTxnTimeout    = txnFault("ERR the transaction did not finish within 10 seconds; nothing was changed")
	errCrossSlot     = "CROSSSLOT Keys in request don't hash to the same slot: " +
		"transactions and scripts with several keys need them in one topic that has max-ranges=1 and one range"
)

// txnError writes the reply for a transaction that failed.
func (r *reply) txnError(err error) {
	if fault, ok := errors.AsType[txnFault](err); ok {
		r.fail(string(fault))
	} else if errors.Is(err, api.ErrCrossSlot) {
		r.fail(errCrossSlot)
	} else if err == api.ErrWatchFailed {
		r.nullArray()
	} else {
		r.brokerError(err)
	}
}

// invocation is a command with its arguments. The number of arguments has already been checked.
type invocation struct {
	command *command
	args    [][]byte
}

// txnRun is the state of a running transaction.
type txnRun struct {
	conn *conn
	view *api.RedisView
	// err is set once the transaction must be abandoned.
	err error
	// out is the reply so far.
	out      *reply
	maxBytes int
	memory   reservation
	// began is when this run started.
	began time.Time
	// storedBytes is the total size of the values that the commands have stored. Scripts are charged steps for it.
	storedBytes int
	// scripts holds the uncommitted changes to the script cache during EXEC. It is nil otherwise.
	scripts *scriptChanges
	// inScript is set while the commands come from a script, and so their keys may not have been declared.
	inScript bool
}

// checkMemory reserves the memory that the transaction uses, plus more bytes. It returns an error if that exceeds the
// transaction's own limit or the server's budget.
func (t *txnRun) checkMemory(more int) error {
	total := len(t.out.buf) + t.view.HeldBytes() + more
	if t.scripts != nil {
		total += compiledFactor * t.scripts.added.bytes
	}
	if t.conn.delegated && len(t.out.buf) > maxDelegatedBytes {
		return api.ErrDeclined
	}
	if total > t.maxBytes {
		return txnFault(fmt.Sprintf("ERR the transaction or script needs more than %d MiB of memory; nothing was changed", t.maxBytes>>20))
	}
	return t.memory.grow(&t.conn.memory, total)
}

func (c *command) runsInTxn() bool { return c.respond != nil || c.inTxn != nil }

// now returns the current time for computing expiry. It does not advance during a transaction.
func (k *call) now() ident.Timestamp {
	if k.txn != nil {
		return k.txn.view.Now()
	}
	return k.conn.s.store.Now()
}

// eachKey calls f with each key of a command. For a command on strings, w is the operation on that key.
func (k *call) eachKey(f func(at *api.RedisKey, w *api.KeyWrite) error) error {
	var o op
	var w api.KeyWrite
	for i, key := range k.command.keys(k.args) {
		if k.command.respond == nil {
			o.RedisKey, w = k.conn.redis.Locate(key), api.KeyWrite{Change: api.KeyExists}
		} else if !k.hasWholePairs() || k.parseKey(i, &o, &w) != "" {
			return nil // the command fails when it runs
		}
		if err := f(&o.RedisKey, &w); err != nil {
			return err
		}
	}
	return nil
}

// hasWholePairs reports whether each key of a command such as MSET is followed by its value.
func (k *call) hasWholePairs() bool { return (len(k.args)-k.command.first)%k.command.step == 0 }

// authorize checks the permissions of a command that is about to become part of a transaction.
func (k *call) authorize() error {
	c, ctx := k.conn, k.conn.s.serving
	switch {
	case !c.redis.NeedsAdmission():
		return nil
	case k.command.isScripting():
		return c.redis.AuthorizeScripts(ctx)
	case k.command.name == "publish":
		return c.redis.AuthorizePublish(ctx)
	}
	return k.eachKey(func(at *api.RedisKey, w *api.KeyWrite) error {
		if k.command.movesValue() {
			w.ReturnOld = true
		}
		return c.redis.AddKey(ctx, &api.KeyRequest{}, at, w, k.command.typeOnly)
	})
}

// runAlone is the handler of a command that is a transaction by itself.
func runAlone(k *call) {
	if !k.conn.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	err := k.authorize()
	if err == nil {
		err = k.runAtomically([]invocation{{k.command, k.args}}, nil, false)
	}
	if err != nil {
		k.reply.txnError(err)
	}
}

// runAtomically runs commands as one transaction and waits for the commit. On success it writes their replies, as an
// array if asArray is set. On failure it writes nothing and returns the error, unless another broker has run the
// transaction and supplied an error reply. All earlier commands of the connection must be complete.
func (k *call) runAtomically(commands []invocation, watches []api.RedisWatch, asArray bool) error {
	c := k.conn
	run := &txnRun{conn: c, out: &k.reply, maxBytes: maxTxnBytes}
	defer run.memory.release(&c.memory)
	t, inner := &api.RedisTransaction{Watches: watches}, &call{conn: c}
	for _, one := range commands {
		inner.command, inner.args = one.command, one.args
		inner.declare(t)
	}
	t.Run = func(v *api.RedisView) error {
		run.view, run.err, run.began, k.reply.buf = v, nil, time.Now(), k.reply.buf[:0]
		if asArray {
			run.scripts = &scriptChanges{}
			k.reply.array(len(commands))
		}
		for i := 0; i < len(commands) && run.err == nil; i++ {
			if i > 0 && time.Since(run.began) >= scriptTimeout {
				return errTxnTimeout
			}
			run.execute(inner, commands[i], k.reply.resp3)
			if k.reply.buf = append(k.reply.buf, inner.reply.buf...); run.err == nil {
				run.err = run.checkMemory(0)
			}
		}
		return run.err
	}
	c.round.reads++ // limits how long the replies to earlier commands are held back
	if err := c.redis.AdmitTxn(c.s.serving, t); err != nil {
		return err
	}
	if done, err := k.runOnLeader(t, commands, asArray); done {
		return err
	}
	err := c.redis.RunTxn(c.s.running, t)
	if err != nil {
		k.reply.buf = k.reply.buf[:0]
	} else if run.scripts != nil {
		run.scripts.applyTo(c.scripts())
	}
	return err
}

// declare adds the command's keys to t, and records in t whether the command reads or writes.
func (k *call) declare(t *api.RedisTransaction) {
	t.Writes = t.Writes || k.command.access == writes
	t.Reads = t.Reads || k.command.access == reads || k.command.isScripting()
	_ = k.eachKey(func(at *api.RedisKey, w *api.KeyWrite) error { // the callback does not fail
		t.Keys, t.Reads = append(t.Keys, api.RedisTxnKey{Location: *at, Blind: w.IsBlind()}), t.Reads || w.ReturnOld
		return nil
	})
}

// execute runs one command, using k for its state and its reply.
func (t *txnRun) execute(k *call, one invocation, resp3 bool) {
	k.command, k.args, k.txn, k.reply = one.command, one.args, t, reply{k.reply.buf[:0], resp3}
	k.sum, k.outcome = 0, outcome{}
	if t.inScript && k.command.first != k.command.last {
		var declared api.RedisTransaction
		k.declare(&declared)
		t.view.Expect(declared.Keys)
	}
	switch cmd := k.command; {
	case cmd.step > 0 && !k.hasWholePairs():
		k.reply.fail(arityError(cmd.name))
	case cmd.inTxn != nil:
		cmd.inTxn(k)
	default:
		if k.keys = k.countKeys(); cmd.ignoresStreams {
			k.reply.array(k.keys)
		}
		if t.applyAll(k); cmd.join != nil {
			cmd.join(k)
		}
	}
}

// applyAll executes a command on strings for each of its keys.
func (t *txnRun) applyAll(k *call) {
	var o op
	var w api.KeyWrite
	var out api.KeyOutcome
	for i := 0; i < k.keys && t.err == nil; i++ {
		if fault := k.parseKey(i, &o, &w); fault != "" {
			k.reply.fail(fault)
			return
		}
		switch o.stream = t.apply(&o.RedisKey, &w, k.command.typeOnly, &out) && !k.command.ignoresStreams; {
		case t.err != nil:
			return
		case !o.stream:
		case !k.command.anyType || w.ReturnOld:
			out.Err = errHoldsStream
		case w.Change == api.KeyDelete, w.Change == api.KeyPut && !w.IfAbsent:
			t.err = errChangesStream
			return
		case w.Change != api.KeyGet:
			out.Err = errConditionFailed
		}
		if o.complete(&out); k.keys > 1 {
			t.err = t.checkMemory(len(k.reply.buf))
		}
	}
}

var errHoldsStream = status.New(status.WrongTopicType, "the key holds a stream")

// apply executes one operation, unless the transaction has failed, and reports whether the key holds a stream.
func (t *txnRun) apply(at *api.RedisKey, w *api.KeyWrite, anyType bool, out *api.KeyOutcome) (stream bool) {
	if t.err == nil {
		stream, t.err = t.view.Apply(at, w, anyType, out)
		t.storedBytes += out.Stored
	}
	return stream
}
