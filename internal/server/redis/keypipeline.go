package redis

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// commandTimeout limits how long a command is retried while its key is contended or has no reachable leader.
const commandTimeout = 10 * time.Second

// op is a command's operation on one key.
type op struct {
	call *call
	api.RedisKey
	// args is a subslice of the command's arguments, positioned so that args[1] is this operation's key.
	args [][]byte
	// respond writes the reply, or adds to call.sum for a multi-key command. The only error that it can receive
	// in the outcome is a failed condition.
	respond func(*op, *api.KeyOutcome)
	// Streams are stored in a separate topic, and these flags track what is known about the key there. checked
	// is set once that topic has been searched. suspect is set if it has a record for the key, which may be a
	// tombstone. stream is set if the key holds a stream. hidden is set if a stream exists but a string with
	// the same key takes precedence.
	checked, suspect, stream, hidden bool
	// missing is set if a read found no string. replaced is set if a write has succeeded and the stream with
	// the same key must now be deleted.
	missing, replaced, finished bool
	// early is set if a write has succeeded before it was known whether its key holds a stream.
	early bool
	// first is set for the first key of a command.
	first bool
	err   error
}

// keyPipeline executes a connection's commands on string keys, in order.
//
// It parses the next queued commands into a list of key operations, called the window, and passes these to the
// broker as one batch. The broker keeps their order. A key may also hold a stream, which lives in another
// topic, so the pipeline looks there before a write and after a read that found nothing. An operation whose key
// holds a stream is not batched. streamcheck.go has these lookups.
//
// The pipeline blocks only for a quota, and runs only on the connection's goroutine. After starting an
// asynchronous step it returns, and the connection calls advance again once that step has completed.
type keyPipeline struct {
	c *conn
	// calls holds the queued commands that still have keys to be parsed into operations. key is the index of
	// the next such key of calls[0].
	calls []*call
	key   int
	// ops holds the parsed operations that are being executed, and writes[i] is the broker request for ops[i].
	// next is the index of the first unfinished operation.
	ops    []op
	writes []api.KeyWrite
	next   int
	// paused is set if the pipeline has stopped executing commands so that the replies so far can be sent.
	paused bool
	check  streamCheck
	// torn is set if the next operation starts an MGET whose keys were not read at one instant, and which must
	// therefore be retried as a transaction.
	torn bool
	// resume, if not nil, handles the result of the asynchronous read or write that is in flight.
	resume func(*keyPipeline)
	read   api.ReadBatch
	// readOps maps the keys of the current read back to their operations: read.Keys[i] belongs to
	// ops[readOps[i]].
	readOps []int
	write   api.WriteBatch
	outcome api.KeyOutcome
	// probe and probeWrite are scratch space for parsing an operation during the permission and quota check, to
	// save allocations.
	probe      op
	probeWrite api.KeyWrite
}

// busy reports whether any command has not finished.
func (p *keyPipeline) busy() bool { return len(p.calls) > 0 || p.next < len(p.ops) }

// advance executes the queued key operations until all have finished or it has started an asynchronous read or
// write. It also pauses when the replies must be sent first, either to limit memory or before a wait for the
// quota. It must not be called while such a read or write is in flight.
func (p *keyPipeline) advance() {
	for waiting := false; !waiting; {
		if resume := p.resume; resume != nil {
			p.resume = nil
			resume(p)
		}
		for p.next < len(p.ops) && p.ops[p.next].finished {
			p.next++
		}
		for p.next == len(p.ops) && len(p.ops)+len(p.calls) > 0 {
			p.fill()
		}
		due := p.c.round.size >= maxRoundBytes || p.c.round.size > 0 && p.c.session.Throttled(api.Read)
		if p.paused = p.next < len(p.ops) && due; p.paused || p.next == len(p.ops) {
			return
		}
		waiting = p.step()
	}
}

// fill parses the next queued commands into p.ops. A command with invalid arguments gets its error reply here.
func (p *keyPipeline) fill() {
	clear(p.ops)
	clear(p.writes)
	p.ops, p.writes, p.next = p.ops[:0], p.writes[:0], 0
	done := 0
	for done < len(p.calls) && (len(p.ops) < api.MaxKeyOps || p.key > 0 && p.calls[done].atomic) {
		k, key, n := p.calls[done], p.key, len(p.ops)
		if p.key++; p.key == k.keys {
			done, p.key = done+1, 0
		}
		p.ops, p.writes = slices.Grow(p.ops, 1)[:n+1], slices.Grow(p.writes, 1)[:n+1]
		if fault := k.parseKey(key, &p.ops[n], &p.writes[n]); fault != "" {
			k.reply.fail(fault)
			p.ops, p.writes = p.ops[:n], p.writes[:n]
		} else if k.atomic && k.command.access == writes {
			p.writes[n].WithNext = key < k.keys-1
		}
	}
	p.calls = slices.Delete(p.calls, 0, done)
}

// parseKey sets o and w to the operation on the command's i-th key, or returns an error reply.
func (k *call) parseKey(i int, o *op, w *api.KeyWrite) (fault string) {
	at := k.command.first + i*k.command.step
	*o = op{call: k, RedisKey: k.conn.redis.Locate(k.args[at]), args: k.args[at-1:], respond: k.command.respond, first: i == 0}
	*w = api.KeyWrite{Topic: o.Strings, Key: o.Key, Change: api.KeyGet}
	o.checked, o.suspect, o.missing = o.Streams == "" || o.Strings == "", o.Strings == "", o.Strings == ""
	if k.command.parse == nil {
		return ""
	}
	return k.command.parse(o, w)
}

// release drops the references to finished commands, and large buffers.
func (p *keyPipeline) release() {
	clear(p.read.Keys)
	clear(p.check.read.Keys)
	clear(p.write.Outcomes)
	if p.outcome = (api.KeyOutcome{}); cap(p.ops) > maxIdleCalls || cap(p.calls) > maxIdleCalls {
		*p = keyPipeline{check: streamCheck{readsAhead: p.check.readsAhead}, c: p.c}
		p.init(p.c)
	}
}

func (p *keyPipeline) init(c *conn) {
	done := c.completeStep
	p.c, p.read.Done, p.check.read.Done, p.write.Done = c, done, done, done
}

// step executes the next key operation, batched with the following ones if possible. It reports whether the
// work is still running asynchronously.
func (p *keyPipeline) step() (waiting bool) {
	o := &p.ops[p.next]
	if p.writes[p.next].WithNext {
		if waiting, handled := p.prepareGroup(); handled {
			return waiting
		}
	}
	switch {
	case p.torn:
		p.torn = false
		return p.readSnapshot()
	case o.replaced:
		return p.dropStream(o)
	case o.suspect:
		return p.inspect(o)
	case o.early:
		return p.finishEarlyWrite(o)
	case o.err != nil || o.stream || o.missing && o.checked:
		return p.stepAlone(o, &p.writes[p.next])
	}
	// Find the consecutive operations that use the same topics and so can be sent to the broker as one batch.
	end, writes, snapshots, unchecked := p.next, false, false, false
	for ; end < len(p.ops); end++ {
		x := &p.ops[end]
		if x.Strings != o.Strings || x.Streams != o.Streams || x.missing != o.missing || x.finished || x.early || x.suspect || x.err != nil || x.hidden && x != o {
			break
		}
		// The leader may split a batch that contains writes between any two of its reads, so an atomic MGET must not
		// share a batch with writes.
		isWrite := p.writes[end].Change != api.KeyGet
		if snapshots = snapshots || x.call.atomic && !isWrite; snapshots && (writes || isWrite) {
			break
		}
		writes, unchecked = writes || isWrite, unchecked || !x.checked
		if x.hidden {
			end++
			break
		}
	}
	for p.writes[end-1].WithNext {
		end-- // leave an atomic MSET for the next step if one of its keys needs special treatment
	}
	switch {
	case o.missing:
		return p.checkStreams(end, (*keyPipeline).onStreams)
	case writes && unchecked:
		return p.checkAndWrite(end)
	case writes:
		return p.startWrites(end, (*keyPipeline).onWrites)
	}
	return p.startReads(end)
}

// startReads reads the strings of the queued operations up to the given index, exclusive.
func (p *keyPipeline) startReads(end int) (waiting bool) {
	p.read.Keys, p.readOps = p.read.Keys[:0], p.readOps[:0]
	for i := p.next; i < end; i++ {
		o := &p.ops[i]
		p.read.Keys, p.readOps = append(p.read.Keys, api.KeyLookup{Key: o.Key, NoValue: o.call.command.typeOnly}), append(p.readOps, i)
	}
	p.read.Topic, p.resume = p.ops[p.next].Strings, (*keyPipeline).onValues
	p.c.round.pending.Add(1)
	if waiting = p.inFlight(p.c.session.Keys().ReadBatch(p.c.s.serving, &p.read)); waiting {
		p.checkBesideRead(end)
	}
	return waiting
}

// inFlight reports whether a read that was just started is still running. If the read finished synchronously,
// no callback will follow, so inFlight removes it from the connection's count of pending operations.
func (p *keyPipeline) inFlight(finished bool) bool {
	if finished {
		p.c.round.pending.Add(-1)
	}
	return !finished
}

// onValues handles the result of a read of strings.
func (p *keyPipeline) onValues() {
	for n := range p.read.Keys[:p.read.Read] {
		l, o := &p.read.Keys[n], &p.ops[p.readOps[n]]
		if p.isTorn(n) {
			p.torn = n == 0 // otherwise the next read starts with this command, and may succeed
			break
		}
		if o.missing = l.Err == nil && !l.Found && !o.checked && !o.call.command.ignoresStreams; !o.missing {
			p.outcome = api.KeyOutcome{Err: l.Err, Value: l.Value, Existed: l.Found}
			if n := len(l.Bytes); n > unreservedReplyBytes && o.call.command.name == "get" && !p.c.memory.fits(n) {
				// Fail now, instead of copying the value into a reply that reserveReply would drop.
				p.outcome = api.KeyOutcome{Err: errReplyMemory}
				p.c.s.logLimit(p.c.nc, errCommandMemory)
			}
			p.finish(o, &p.outcome)
		} else {
			p.check.readsAhead = readsAheadAfterMiss
		}
	}
	// The replies have their own copies of the values. Drop these, so that a slow client does not keep both in
	// memory.
	clear(p.read.Keys[:p.read.Read])
	p.outcome = api.KeyOutcome{}
}

var errConditionFailed = status.New(status.ConditionFailed, "the key holds a stream")

// stepAlone handles an operation that cannot be batched, because it has failed, found no value, or has a key
// that holds a stream.
func (p *keyPipeline) stepAlone(o *op, w *api.KeyWrite) (waiting bool) {
	p.outcome = api.KeyOutcome{Err: o.err}
	switch {
	case o.err != nil:
	case o.stream && (!o.call.command.anyType || w.ReturnOld):
		p.outcome.Err = errHoldsStream
	case o.stream && w.Change == api.KeyDelete:
		return p.dropStream(o)
	case o.stream && w.Change == api.KeyPut && !w.IfAbsent:
		// Write the string before deleting the stream. The string takes precedence, so the key never appears to
		// be missing.
		o.stream, o.hidden, w.If = false, true, 0
		return false
	case w.Change != api.KeyGet:
		p.outcome.Err = errConditionFailed
	}
	p.finish(o, &p.outcome)
	return false
}

// dropStream deletes the stream at a key that a write has deleted or overwritten, and then completes the
// operation with the saved result of that write.
func (p *keyPipeline) dropStream(o *op) (waiting bool) {
	var existed bool
	var err error
	p.resume = func(p *keyPipeline) {
		if err == nil && !o.hidden && !existed {
			p.outcome.Err = errConditionFailed
		}
		p.finishDrop(o, err)
	}
	p.c.round.pending.Add(1)
	p.c.redis.DropStream(&o.RedisKey, func(found bool, failure error) {
		existed, err = found, failure
		p.c.completeStep()
	})
	return true
}

// finishDrop completes an operation with the saved result of its write, unless err has prevented the deletion of the
// stream at its key.
func (p *keyPipeline) finishDrop(o *op, err error) {
	switch {
	case err != nil && o.hidden && o.call.command.join == nil:
		p.outcome.Err = partialError{err}
	case err != nil:
		p.outcome.Err = err
		o.call.outcome.add(o.hidden, nil)
	}
	p.finish(o, &p.outcome)
}

// startWrites submits the queued operations up to the given index, exclusive, as one batch. During an event
// loop's group commit, they are held back to be committed with the writes of the loop's other connections.
//
// A batch takes a commit for each change of range, because other clients must see the commands take effect in order.
// The keys of one command have no order, so a command with several keys gets a batch in which all ranges work at once.
func (p *keyPipeline) startWrites(end int, resume func(*keyPipeline)) (waiting bool) {
	ops := p.ops[p.next:end]
	i := slices.IndexFunc(ops, func(o op) bool { return o.call.keys > 1 && !o.call.atomic && o.call.command.access == writes })
	switch p.write.AnyOrder = false; {
	case i < 0 || !p.c.redis.HasSeveralRanges(ops[0].Strings):
	case i > 0:
		end = p.next + i
	default:
		for ops[0].call != p.ops[end-1].call {
			end--
		}
		p.write.AnyOrder = true
	}
	p.write.Topic, p.write.Ops, p.resume = ops[0].Strings, p.writes[p.next:end], resume
	p.c.round.pending.Add(1)
	p.c.session.Keys().WriteBatch(p.c.s.serving, &p.write)
	return true
}

func (p *keyPipeline) onWrites() {
	for i := range p.write.Outcomes {
		out, o := &p.write.Outcomes[i], &p.ops[p.next+i]
		if o.hidden && out.Err == nil && out.Stored > 0 {
			// The write replaced a stream, which must now be deleted. Such a write is never batched, so no other
			// outcomes remain.
			p.outcome, o.replaced = *out, true
			return
		}
		p.finish(o, out)
		out.Bytes = nil // the reply has its own copy
	}
}

// finish completes an operation and counts the size of its reply.
func (p *keyPipeline) finish(o *op, out *api.KeyOutcome) {
	before := len(o.call.reply.buf)
	o.complete(out)
	p.c.round.size += len(o.call.reply.buf) - before
}

// complete passes an operation's outcome to its command.
func (o *op) complete(out *api.KeyOutcome) {
	k, err := o.call, out.Err
	o.finished = true
	if err != nil && status.CodeOf(err) == status.ConditionFailed {
		err = nil
	}
	if k.command.join != nil {
		k.outcome.add(k.command.access == writes && out.Err == nil, err)
	}
	switch {
	case err == nil:
		o.respond(o, out)
	case k.command.join == nil || k.command.ignoresStreams:
		k.reply.keyError(err)
	}
}

// keyError writes the reply for an operation that failed.
func (r *reply) keyError(err error) {
	// Compare the error directly instead of using errors.Is. These Redis errors tell the client that the
	// command had no effect, which is not certain if the error is wrapped in another.
	switch known, _ := err.(*status.Error); known {
	case api.ErrTooLong:
		r.fail(errTooLong)
	case api.ErrNotInteger, api.ErrNotFloat, api.ErrOverflow, api.ErrNotFinite:
		r.fail("ERR " + known.Message)
	default:
		r.brokerError(err)
	}
}

// sendFinished sends the replies that are complete, and whatever has been written of the next reply so far.
func (p *keyPipeline) sendFinished() {
	c, k := p.c, p.ops[p.next].call
	n := slices.Index(c.round.calls[:c.round.used], k)
	c.write(c.round.calls[:n])
	copy(c.round.calls, slices.Concat(c.round.calls[n:c.round.used], c.round.calls[:n]))
	c.round.used, c.round.size = c.round.used-n, 0
	if k.command.ignoresStreams && k.outcome.err == nil || k.partlySent {
		if c.out.reserveReply(k); !k.partlySent && k.reply.isError() {
			p.abandon(k)
			return
		}
		if k.partlySent = true; !k.silent {
			c.out.buf = append(c.out.buf, k.reply.buf...)
			c.db.stats.countOutput(len(k.reply.buf))
		}
		// Drop the command's reply buffer. Its contents have moved to the connection's output buffer, which is
		// counted against the memory limit.
		k.reply.buf = nil
	} else if k.command.ignoresStreams {
		p.abandon(k)
	}
	if c.flush() != nil {
		c.kill()
		p.calls, p.key, p.next = nil, 0, len(p.ops)
	}
}

// abandon skips the remaining keys of an MGET, either because readSnapshot has already read them or because the command
// failed before any of its reply was sent.
func (p *keyPipeline) abandon(k *call) {
	for i := p.next; i < len(p.ops) && p.ops[i].call == k; i++ {
		p.ops[i].finished = true
	}
	if p.torn = false; len(p.calls) > 0 && p.calls[0] == k {
		p.calls, p.key = p.calls[1:], 0
	}
}
