package redis

import (
	"bytes"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/server/api"
)

// This file has the commands that are atomic over several keys.
//
// MSETNX and RENAME run as transactions. MSET and MGET stay in the key pipeline, where they share commits and reads
// with other commands: MSET is sent as an atomic group, and MGET is repeated as a transaction only if its keys were not
// read at one instant. Both fall back to handling each key separately where they cannot be atomic.

func multiKeyCommands() []command {
	return []command{
		{name: "msetnx", arity: -3, access: writes, first: 1, last: -1, step: 2, run: runAlone, inTxn: msetnx},
		{name: "rename", arity: 3, access: writes, first: 1, last: 2, step: 1, run: runAlone, inTxn: rename},
		{name: "renamenx", arity: 3, access: writes, first: 1, last: 2, step: 1, run: runAlone, inTxn: rename},
	}
}

// movesValue reports whether the command copies a value to another key, and so needs the permission to read.
func (c *command) movesValue() bool { return c.name == "rename" || c.name == "renamenx" }

// applyTo executes w, within the command's transaction, on the key in the i-th argument. If the operation fails,
// applyTo writes the error reply and returns false. A key that holds a stream counts as existing, and any operation on
// it other than api.KeyExists aborts the transaction.
func (k *call) applyTo(i int, w api.KeyWrite) (out api.KeyOutcome, ok bool) {
	at := k.conn.redis.Locate(k.args[i])
	w.Key = at.Key
	if k.txn.apply(&at, &w, false, &out) {
		if out.Existed = true; w.Change != api.KeyExists {
			k.txn.err = errChangesStream
		}
	}
	if out.Err != nil {
		k.reply.keyError(out.Err)
	}
	return out, out.Err == nil && k.txn.err == nil
}

func msetnx(k *call) {
	for i := 1; i < len(k.args); i += 2 {
		if out, ok := k.applyTo(i, api.KeyWrite{Change: api.KeyExists}); !ok {
			return
		} else if out.Existed {
			k.reply.int(0)
			return
		}
	}
	for i := 1; i < len(k.args); i += 2 {
		if _, ok := k.applyTo(i, api.KeyWrite{Change: api.KeyPut, Value: k.args[i+1]}); !ok {
			return
		}
	}
	k.reply.int(1)
}

// rename implements RENAME and RENAMENX.
func rename(k *call) {
	source, ok := k.applyTo(1, api.KeyWrite{Change: api.KeyGet})
	if ok && !source.Existed {
		k.reply.fail("ERR no such key")
		return
	}
	ifAbsent, skip := k.command.name == "renamenx", bytes.Equal(k.args[1], k.args[2])
	if ok && ifAbsent {
		var target api.KeyOutcome
		target, ok = k.applyTo(2, api.KeyWrite{Change: api.KeyExists})
		skip = target.Existed
	}
	if ok && !skip {
		_, ok = k.applyTo(1, api.KeyWrite{Change: api.KeyDelete})
	}
	if ok && !skip {
		_, ok = k.applyTo(2, api.KeyWrite{Change: api.KeyPut, Value: source.Bytes, Expiry: api.Expiry{At: source.Expiry}})
	}
	if ok && ifAbsent {
		k.reply.bool(!skip)
	} else if ok {
		k.reply.ok()
	}
}

// canBeAtomic reports whether the command is an MSET or MGET of several keys that fit into one atomic operation.
func (k *call) canBeAtomic() bool {
	c, cmd := k.conn, k.command
	if k.keys > api.MaxAtomicOps || cmd.name != "mget" && cmd.name != "mset" {
		return false
	}
	topic, size := c.redis.Locate(k.args[1]).Strings, 0
	for i := 1; i < len(k.args); i += cmd.step {
		if size += api.AtomicSize(k.args[i], nil); cmd.access == writes {
			size += len(k.args[i+1])
		}
		if len(c.s.cfg.Prefixes) > 0 && c.redis.Locate(k.args[i]).Strings != topic {
			return false
		}
	}
	return size <= api.MaxAtomicBytes && c.redis.IsAtomic(topic)
}

// prepareGroup resolves the keys that may hold streams before the atomic MSET at the head of the pipeline is sent. It
// fails the MSET if a key has an error, looks up the type of a key that may hold a stream, or makes the MSET non-atomic
// if a key has a stream. In these cases handled is true, and step must return waiting as its result.
func (p *keyPipeline) prepareGroup() (waiting, handled bool) {
	ops := p.ops[p.next:][:p.ops[p.next].call.keys]
	if i := slices.IndexFunc(ops, func(o op) bool { return o.err != nil }); i >= 0 {
		for j := range ops {
			p.finish(&ops[j], &api.KeyOutcome{Err: ops[i].err})
		}
		return false, true
	}
	if i := slices.IndexFunc(ops, func(o op) bool { return o.suspect }); i >= 0 {
		return p.inspect(&ops[i]), true
	}
	if !slices.ContainsFunc(ops, func(o op) bool { return o.stream || o.hidden }) {
		return false, false
	}
	// Replacing a stream takes a write to each of two topics, so the keys are written separately.
	ops[0].call.atomic = false
	for i := range ops {
		p.writes[p.next+i].WithNext = false
	}
	return false, true
}

// isTorn reports whether the n-th key of the completed read is the first key of an atomic MGET whose keys were not all
// read at the same instant.
func (p *keyPipeline) isTorn(n int) bool {
	o, keys := &p.ops[p.readOps[n]], p.read.Keys[n:p.read.Read]
	if !o.call.atomic || !o.first {
		return false
	}
	keys = keys[:min(len(keys), o.call.keys)]
	return (len(keys) < o.call.keys || !api.IsSnapshot(keys)) && !slices.ContainsFunc(keys, func(l api.KeyLookup) bool { return l.Err != nil })
}

// maxSnapshotBytes limits the total size of the values that MGET reads atomically. A larger MGET is not atomic, so that
// its reply can be sent in pieces instead of being held in memory.
const maxSnapshotBytes = 8 << 20

// readSnapshot starts a goroutine that runs the MGET at the head of the pipeline as a transaction.
func (p *keyPipeline) readSnapshot() (waiting bool) {
	c, k := p.c, p.ops[p.next].call
	inner, t := &call{conn: c, command: k.command, args: k.args, keys: k.keys}, &api.RedisTransaction{IgnoresStreams: true}
	run := &txnRun{conn: c, out: &reply{}, maxBytes: 2 * maxSnapshotBytes} // the values, and their copies in the reply
	inner.declare(t)
	t.Run = func(v *api.RedisView) error {
		run.view, run.err, inner.reply, inner.sum = v, nil, reply{inner.reply.buf[:0], k.reply.resp3}, 0
		run.applyAll(inner)
		return run.err
	}
	var err error
	p.resume = func(p *keyPipeline) {
		run.memory.release(&c.memory)
		if k.atomic = false; err == nil {
			k.reply.buf, k.sum, k.outcome, c.round.size = append(k.reply.buf, inner.reply.buf...), inner.sum, inner.outcome, c.round.size+len(inner.reply.buf)
			p.abandon(k)
			return
		}
		if errors.Is(err, errTxnMemory) {
			err = errReplyMemory
		}
		// If the values are too large for a snapshot, the pipeline reads them one after the other.
		for i := 0; i < k.keys && !errors.As(err, new(txnFault)); i++ {
			p.ops[p.next+i].err = err
		}
	}
	c.round.pending.Add(1)
	go func() {
		defer c.completeStep()
		err = c.redis.RunTxn(c.s.running, t)
	}()
	return true
}
