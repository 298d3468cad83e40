package native

import (
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
)

// loopsFor returns the event loops that can serve a request of the given type and payload size, or nil.
func (s *Server) loopsFor(t wire.Type, payload int) *eventloop.Loops {
	switch {
	case t == wire.TypeReadKeyRequest:
		return &s.readers
	case t == wire.TypeClaimRequest || t == wire.TypeSettleRequest:
		return &s.workers
	case (t == wire.TypeProduceRequest || t == wire.TypeWriteKeyRequest) && payload <= loopBytes:
		return s.writers
	}
	return nil
}

// loopBytes is the largest write payload that an event loop serves.
const loopBytes = 2 << 10

// joinLoop is called after each request. Once the client has sent many consecutive requests of one kind, such
// as small writes, it serves the connection in a shared event loop for that kind until a different request
// arrives. The loop combines the writes of many connections into one group commit, and their responses are
// flushed after it.
func (c *conn) joinLoop(f *wire.Frame) (err error) {
	loops := c.srv.loopsFor(f.Type, len(f.Payload))
	if c.streak.Add(loops); !c.streak.Long() || c.reader.Buffered() > 0 || c.session.HasQuota() { // throttling would block the loop
		return nil
	}
	c.flushStaged()
	c.streak.Run(c.nc, func(m *eventloop.Member) {
		begin := func() { err = c.beginBuffered(loops, c.begin) }
		worker := workerBatch{c: c}
		if loops == c.srv.writers {
			c.coalesceResponses(m)
		}
		for err == nil && m.InLoop() && c.reader.Buffered() == 0 && !c.out.full(c.srv.cfg.MaxInFlight) {
			if err = c.reader.Wait(); err != nil {
				return
			}
			if loops == &c.srv.workers {
				err = worker.run(m)
			} else {
				m.Commit(begin)
			}
			c.respondToWrites(true)
		}
	})
	c.coalescing.Store(nil)
	c.respondToWrites(true)
	return err
}

// coalesceResponses makes an event loop flush the responses to the connection's writes, for as long as the connection
// is in it. Writes that complete together then share a system call, without waking the writer goroutine.
func (c *conn) coalesceResponses(m *eventloop.Member) {
	c.coalescing.Store(m)
	m.OnResume(func() {
		if !m.InLoop() {
			c.coalescing.Store(nil)
		}
		c.respondToWrites(true)
	})
}

// beginBuffered starts the requests that are completely in the read buffer. It stops at the first one that the
// given event loops do not serve, or that would block.
func (c *conn) beginBuffered(loops *eventloop.Loops, begin func(wire.Frame, int64) error) error {
	for {
		h, whole := c.reader.Peek()
		if !whole || c.srv.loopsFor(h.Type, h.Payload) != loops || checkHeader(h) != nil || !c.produces.try(int64(h.Payload)) {
			return nil
		}
		f, _ := c.reader.Next() // cannot fail: the frame is buffered
		c.srv.metrics.bytesIn.Add(float64(wire.HeaderSize + h.Message + h.Payload))
		if err := begin(f, int64(h.Payload)); err != nil {
			return &violation{f.ID, err}
		}
	}
}
