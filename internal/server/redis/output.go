package redis

import (
	"net"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// output buffers a connection's replies and writes them to the client. Only the connection's goroutine uses the buffer.
// Once the client has subscribed, subscriber.writing serializes the writes.
type output struct {
	nc net.Conn
	// tryWriter writes to nc without blocking.
	tryWriter eventloop.TryWriter
	// stall is Config.Stall, and deadline is the deadline that is currently set for writes.
	stall    time.Duration
	deadline time.Time

	buf []byte
	// reserved is the part of memory that the buffered replies use.
	memory   *memoryAccount
	reserved int
}

// add buffers a reply. If its capacity exceeds maxIdleBytes, the caller must not reuse it.
func (o *output) add(reply []byte) {
	if len(o.buf) == 0 && len(reply) > maxIdleBytes {
		o.buf = reply // take over a large buffer instead of copying it
		return
	}
	o.buf = append(o.buf, reply...)
}

// unreservedReplyBytes is the size of the largest reply that is not counted against Config.CommandMemory.
const unreservedReplyBytes = 64 << 10

// reserveReply counts a large reply against Config.CommandMemory. If it does not fit, a read-only command fails
// instead. Other commands have already taken effect, so their replies are allowed to exceed the limit.
func (o *output) reserveReply(k *call) {
	n, reserved := len(k.reply.buf), 0
	for i := range k.streamOps {
		reserved += k.streamOps[i].reserved
		k.streamOps[i].reserved = 0
	}
	switch {
	case reserved > 0: // a stream command has reserved memory while it built its reply
		n = reserved
	case n <= unreservedReplyBytes:
		return
	case o.memory.reserve(n):
	case k.command != nil && k.command.access == reads && !k.partlySent && k.command.name != "xreadgroup":
		k.reply.buf = nil
		k.reply.brokerError(errReplyMemory)
		o.memory.server.logLimit(o.nc, errCommandMemory)
		return
	default:
		o.memory.overdraw(n)
	}
	o.reserved += n
}

// tryWrite writes as much of the buffer as it can without blocking, and returns the rest.
func (o *output) tryWrite() (rest []byte, err error) {
	if len(o.buf) == 0 {
		return nil, nil
	}
	if err := o.extendDeadline(); err != nil {
		return nil, err
	}
	return o.buf[o.tryWriter.TryWrite(o.buf):], nil
}

// reset empties the buffer and releases the memory of its replies.
func (o *output) reset() {
	if o.reserved > 0 {
		o.memory.reserve(-o.reserved)
		o.reserved = 0
	}
	if o.buf = o.buf[:0]; cap(o.buf) > 4*maxIdleBytes {
		o.buf = nil
	}
}

// send writes b to the client, bypassing the buffer.
func (o *output) send(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if err := o.extendDeadline(); err != nil {
		return err
	}
	_, err := o.nc.Write(b)
	return err
}

// extendDeadline ensures that the write deadline is at least Config.Stall away. Setting a deadline is expensive, so it
// sets one twice as far ahead, which lets later calls skip the update.
func (o *output) extendDeadline() error {
	now := time.Now()
	if o.deadline.Sub(now) >= o.stall {
		return nil
	}
	o.deadline = now.Add(2 * o.stall)
	return o.nc.SetWriteDeadline(o.deadline)
}
