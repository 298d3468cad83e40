package native

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

const (
	// maxWrite is the maximum size of one write to the socket. After each write, the memory reserved for the
	// frames that it completed is released.
	maxWrite = 1 << 20
	// keptList is the capacity of the largest slice of buffers for a vectored write that is kept for reuse.
	keptList = 64
	// writeTick is the interval at which a blocked write is checked for progress.
	writeTick = 2 * time.Second
	// contendedStall is the shorter time that a client may leave its responses unread while other requests are
	// waiting for the server's response memory. It replaces Config.WriteStall.
	contendedStall = 2 * writeTick
)

// write is the writer goroutine. It sends frames until the outbox is closed, and aborts the connection if a
// write fails or stalls.
func (c *conn) write() {
	var list net.Buffers
	for {
		l, ok := c.out.dequeue()
		if !ok {
			return
		}
		var err error
		if list, err = c.writeFrames(&l, list); err != nil {
			return
		}
		c.out.written(l)
		if cap(list) > keptList {
			list = nil
		}
	}
}

// writeFrames writes the frames in l and releases the memory reserved for them, even on failure. The list
// argument is scratch space, and is returned for reuse.
func (c *conn) writeFrames(l *writeBuffer, list net.Buffers) (net.Buffers, error) {
	for sent := 0; ; {
		var n int
		if list, n = l.Next(list[:0], maxWrite); n == 0 {
			return list, nil
		}
		work := list // writing consumes the slice, so keep list for reuse
		err := c.writeAll(&work)
		clear(list)
		if err != nil {
			// Abort the connection before releasing the reserved memory, so that the memory is not used for
			// another response on this dead connection.
			c.abort(err)
			c.responses.release(l.releaseWritten(l.Size()))
			return list, err
		}
		sent += n
		c.responses.release(l.releaseWritten(sent))
	}
}

// writeAll writes all of bufs. It tolerates a slow client, but fails if the client reads nothing for too long.
func (c *conn) writeAll(bufs *net.Buffers) error {
	tick := min(writeTick, c.srv.cfg.WriteStall)
	if c.stallConn != nil {
		n, err := c.stallConn.WriteBuffers(c.nc, bufs)
		c.srv.metrics.bytesOut.Add(float64(n))
		return err
	}
	var stalled time.Duration
	for len(*bufs) > 0 {
		if err := c.nc.SetWriteDeadline(time.Now().Add(tick)); err != nil {
			return err
		}
		n, err := eventloop.Write(c.nc, bufs)
		c.srv.metrics.bytesOut.Add(float64(n))
		if err == nil {
			return nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		if stalled += tick; n > 0 {
			stalled = 0
		}
		if err := c.checkStall(stalled); err != nil {
			return err
		}
	}
	return nil
}

// checkStall returns an error if the client has read nothing for longer than the stall limit.
func (c *conn) checkStall(stalled time.Duration) error {
	limit := c.srv.cfg.WriteStall
	if c.responses.shared.HasWaiters() {
		limit = min(limit, contendedStall)
	}
	if stalled < limit {
		return nil
	}
	c.srv.metrics.limit(limitWriteStall)
	return status.New(status.SlowConsumer, "the client has not read any data for %v", stalled)
}
