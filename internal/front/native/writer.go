package native

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

const (
	// maxWrite is how much is given to one write. What was borrowed for a frame comes back
	// when that is written.
	maxWrite = 1 << 20
	// keptList is the longest list of buffers that is kept for the next write.
	keptList = 64
	// writeTick is how often a write that makes no progress is looked at.
	writeTick = 2 * time.Second
	// pressedStall stands in for Config.WriteStall while other connections
	// wait for what this one holds.
	pressedStall = 2 * writeTick
)

// write sends what the outbox gathers until that is closed. When the client
// takes no more the connection is cut.
func (c *conn) write() {
	var list net.Buffers
	for {
		l, ok := c.out.take()
		if !ok {
			return
		}
		var err error
		if list, err = c.writeLoad(&l, list); err != nil {
			return
		}
		c.out.written(l)
		if cap(list) > keptList {
			list = nil
		}
	}
}

// writeLoad writes a load. Whether it can or not, it gives back what was borrowed. list is memory for
// it, and comes back as well.
func (c *conn) writeLoad(l *load, list net.Buffers) (net.Buffers, error) {
	for sent := 0; ; {
		var n int
		if list, n = l.Next(list[:0], maxWrite); n == 0 {
			return list, nil
		}
		work := list // writing consumes the slice, and leaves the array to use again
		err := c.writeAll(&work)
		clear(list)
		if err != nil {
			// Before anything is given back, so that nobody borrows it for an
			// answer that cannot be written either.
			c.kill(err)
			c.answers.release(l.settle(l.Size()))
			return list, err
		}
		sent += n
		c.answers.release(l.settle(sent))
	}
}

// writeAll writes bufs in one call if the client takes them. A client that
// takes them slowly may take its time; one that takes nothing is cut.
func (c *conn) writeAll(bufs *net.Buffers) error {
	tick := min(writeTick, c.srv.cfg.WriteStall)
	if c.patient != nil {
		n, err := c.patient.WriteBuffers(c.nc, bufs)
		c.srv.metrics.bytesOut.Add(float64(n))
		return err
	}
	var stalled time.Duration
	for len(*bufs) > 0 {
		if err := c.nc.SetWriteDeadline(time.Now().Add(tick)); err != nil {
			return err
		}
		n, err := transport.Write(c.nc, bufs)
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
		if err := c.waited(stalled); err != nil {
			return err
		}
	}
	return nil
}

// waited refuses to wait any longer for a client that has taken nothing for too long.
func (c *conn) waited(stalled time.Duration) error {
	limit := c.srv.cfg.WriteStall
	if c.answers.shared.starved() {
		limit = min(limit, pressedStall)
	}
	if stalled < limit {
		return nil
	}
	c.srv.metrics.limit(limitWriteStall)
	return status.New(status.SlowConsumer, "the client took nothing for %v", stalled)
}
