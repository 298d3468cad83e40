package redis

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// Limits of a stream command's reply. A command that the client can continue, such as XREAD, stops adding
// entries at replyPageBytes, or when the server has no memory for more. Any other command fails above
// maxStreamReplyBytes, or without memory.
const (
	replyPageBytes      = 16 << 20
	maxStreamReplyBytes = 64 << 20
	// entryOverhead is more than a reply needs for the ID of an entry and for its array headers.
	entryOverhead = 128
)

var (
	errStreamReplyTooLarge = status.New(status.InvalidArgument,
		"reply exceeds the limit of %d MiB: request fewer entries with COUNT", maxStreamReplyBytes>>20)
	errReplyMemory = sentinel.New(status.Overloaded, "reply memory limit reached across all clients")
)

// reserve reports whether the reply may grow by the given number of bytes, and counts them against
// Config.CommandMemory. The streams of a command share the first unreservedReplyBytes, which are not counted.
func (o *streamOp) reserve(more int) bool {
	missing := len(o.out.buf) + more - unreservedReplyBytes/len(o.call.streamOps) - o.reserved
	if missing <= 0 {
		return true
	}
	if !o.call.conn.memory.reserve(missing) {
		return false
	}
	o.reserved += missing
	return true
}

// discardReply empties the reply and releases its memory.
func (o *streamOp) discardReply() {
	if o.out.buf, o.none = o.out.buf[:0], false; o.reserved > 0 {
		o.call.conn.memory.reserve(-o.reserved)
		o.out.buf, o.reserved = nil, 0
	}
}

// fits reports whether the command may add to its reply. It fails the command if the reply is too large.
func (t *streamTxn) fits() bool {
	switch {
	case t.fault != nil:
	case len(t.out.buf) > maxStreamReplyBytes:
		t.fault = errStreamReplyTooLarge
	case !t.reserve(0):
		t.fault = errReplyMemory
	}
	return t.fault == nil
}

// hasMemoryFor reserves memory for adding an entry to the reply, and reports whether it was available. e may be nil.
func (t *streamTxn) hasMemoryFor(e *api.RedisEntry) bool {
	if e == nil {
		return t.reserve(entryOverhead)
	}
	return t.reserve(entryOverhead + len(t.fields(e)))
}

// insertArray inserts the header of an array of n elements that were written from the offset start onwards.
func (r *reply) insertArray(start, n int) {
	var header reply
	header.array(n)
	r.buf = slices.Insert(r.buf, start, header.buf...)
}

// entry writes an entry with its fields, or with null if e is nil. It fails the command if there is no memory for it.
func (t *streamTxn) entry(id api.RedisID, e *api.RedisEntry) {
	if t.fault == nil && !t.hasMemoryFor(e) {
		t.fault = cmp.Or(t.fault, errReplyMemory) // reading the entry may have failed too
	}
	if t.fault != nil {
		// Skip reading more entries, since each read could block until it times out.
		return
	}
	t.out.array(2)
	t.out.id(id)
	if e == nil {
		t.out.nullArray()
		return
	}
	fields := t.fields(e)
	if b := t.out.buf; len(b)+len(fields) > cap(b) {
		// Double the buffer. append grows a large one in small steps, which leaves four times its size as garbage.
		t.out.buf = slices.Grow(b, len(fields)+min(len(b), max(maxStreamReplyBytes-len(b), 0)))
	}
	t.out.buf = append(t.out.buf, fields...)
}

// entries writes up to count entries of an inclusive ID range. A count that is not positive means no limit.
func (t *streamTxn) entries(from, to api.RedisID, count int64, back bool) {
	each := t.Each
	if back {
		each = t.EachReverse
	}
	start, n := len(t.out.buf), 0
	each(from, to, func(id api.RedisID, e *api.RedisEntry) bool {
		t.entry(id, e)
		n++
		return t.fits() && int64(n) != count
	})
	t.out.insertArray(start, n)
}
