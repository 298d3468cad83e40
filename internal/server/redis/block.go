package redis

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/status"
)

// xreadCommand returns the handler of XREAD, or of XREADGROUP if grouped is set. Both may block until entries
// arrive.
func xreadCommand(grouped bool) func(*call) {
	return func(k *call) {
		r, fault := parseXRead(k.args, grouped)
		if fault != "" {
			k.reply.fail(fault)
			return
		}
		c := k.conn
		topics := make([]string, len(r.keys))
		for i, key := range r.keys {
			topics[i] = c.redis.Locate(key).Streams
		}
		if !k.admit(topics...) {
			return
		}
		c.round.reads = maxRoundReads // the reply may be large, so it is sent before the next command starts
		switch {
		case r.block >= 0:
			c.block(k, r)
		case r.needsCheck():
			c.finishBefore(k)
			k.readAndWait(r)
		default:
			k.readStreams(r, r.readStream)
		}
	}
}

// needsCheck reports whether the command is an XREADGROUP on several streams. Its consumer group must then be
// checked in every stream before any is read, so that a command that fails for one stream takes no entries from
// the others.
func (r *xreadArgs) needsCheck() bool { return r.grouped && len(r.keys) > 1 }

// readAndWait reads all streams of a command and writes its reply. All earlier commands must be complete.
func (k *call) readAndWait(r *xreadArgs) {
	run := func(operation func(i int) func(*streamTxn)) {
		k.reply.buf = k.reply.buf[:0]
		k.readStreams(r, operation)
		k.conn.await()
		k.join(k)
		k.join = nil
	}
	if r.needsCheck() {
		if run(r.checkGroup); !k.foundNothing() {
			return
		}
	}
	run(r.readStream)
}

// readStreams submits operation(i) for the i-th stream of the command. It does not wait for the results.
func (k *call) readStreams(r *xreadArgs, operation func(i int) func(*streamTxn)) {
	k.split(len(r.keys))
	k.streamOps = slices.Grow(k.streamOps[:0], len(r.keys))[:len(r.keys)]
	k.begin(len(r.keys))
	k.join = func(k *call) { k.joinStreams(r) }
	for i, key := range r.keys {
		o := &k.streamOps[i]
		o.reset(k, operation(i), &k.parts[i])
		o.request.AnyType = r.waited
		k.conn.redis.Submit(k.conn.redis.Locate(key), &o.request)
	}
}

// joinStreams combines the per-stream results into the reply, omitting streams that returned no entries.
func (k *call) joinStreams(r *xreadArgs) {
	defer clear(k.parts) // the call is reused and must not keep large buffers
	n := 0
	var all outcome
	found := false
	for i := range k.streamOps {
		found = found || k.streamOps[i].err == nil && !k.streamOps[i].none
	}
	var rejection []byte // a Redis error reply, such as NOGROUP
	for i := range r.keys {
		o := &k.streamOps[i]
		if found && errors.Is(o.err, errReplyMemory) && (!r.grouped || r.from[i] == nil) {
			// An error would lose the entries of the other streams, so this stream's new entries wait for the next
			// read. A read of pending entries must fail instead: the client would conclude that there are none.
			o.err, o.none = nil, true
			continue
		}
		if b := o.out.buf; o.err == nil && len(b) > 0 && b[0] == '-' && rejection == nil {
			rejection = b
		}
		// Skip a WRONGTYPE error if an earlier stream already produced an error reply, which takes precedence.
		if o.err == nil || rejection == nil || status.CodeOf(o.err) != status.WrongTopicType {
			all.add(o.changed, o.err)
		}
		if !o.none {
			n++
		}
	}
	switch {
	case !found && errors.Is(all.err, errReplyMemory):
		// No entry was delivered. The other streams may have created the consumer, which a retry would do anyway.
		k.reply.brokerError(all.err)
		return
	case all.err != nil:
		k.reply.brokerError(all.error())
		return
	case rejection != nil && all.changed:
		// A consumer group was destroyed after the initial check, and other streams have already delivered entries.
		k.reply.brokerError(partialError{errors.New(string(bytes.TrimSpace(rejection[1:])))})
		return
	case rejection != nil:
		k.reply.buf = append(k.reply.buf, rejection...)
		return
	}
	if n == 0 {
		k.reply.nullArray()
		return
	}
	if k.reply.resp3 {
		k.reply.mapHeader(n)
	} else {
		k.reply.array(n)
	}
	for i, key := range r.keys {
		if k.streamOps[i].none {
			continue
		}
		if !k.reply.resp3 {
			k.reply.array(2)
		}
		k.reply.bulk(key)
		k.reply.buf = append(k.reply.buf, k.parts[i].buf...)
	}
}

// maxBlock shortens timeouts that would overflow a time.Duration.
const maxBlock = 100 * 365 * 24 * time.Hour

// block runs a read with the BLOCK option: it waits until one of the streams has entries or the timeout
// expires. Replies to earlier commands are sent first, and later commands do not start until it returns.
func (c *conn) block(k *call, r *xreadArgs) {
	c.finishBefore(k)
	defer c.setBlocked(false)
	ctx := c.s.serving
	if r.block > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(min(r.block, maxBlock.Milliseconds()))*time.Millisecond)
		defer cancel()
	}
	c.whileOpen(ctx, func(ctx context.Context) {
		woken, unwatch := c.watch(r.keys)
		defer unwatch()
		for expired := false; ; {
			k.readAndWait(r)
			if expired || !k.foundNothing() {
				return
			}
			r.waited = true
			c.setBlocked(true) // only now, because the first read resolves $
			select {
			case <-woken:
			case <-ctx.Done():
			}
			// After the timeout, read the streams one last time. If this broker cannot read the log, the client
			// then gets an error instead of a false report that there are no entries.
			if expired = errors.Is(ctx.Err(), context.DeadlineExceeded); ctx.Err() != nil && !expired {
				// The broker is stopping, or the connection is closed. Keep the reply of the last read, which
				// found nothing, so that the client sees a timeout and asks again on its next connection.
				return
			}
		}
	})
}

// setBlocked sets whether INFO and CLIENT LIST show the client as blocked.
func (c *conn) setBlocked(blocked bool) {
	if c.blocked == blocked {
		return
	}
	if c.blocked = blocked; blocked {
		c.db.blocked.Add(1)
	} else {
		c.db.blocked.Add(-1)
	}
	c.publishState()
}

// foundNothing reports whether the reply is the null array, which means that the read found no entries.
func (k *call) foundNothing() bool {
	nothing := reply{resp3: k.reply.resp3}
	nothing.nullArray()
	return bytes.Equal(k.reply.buf, nothing.buf)
}
