package native

import (
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
)

// loopsFor are those that may serve a request, nil for none.
func (s *Server) loopsFor(t wire.Type, payload int) *transport.Loops {
	switch {
	case t == wire.TypeReadKeyRequest:
		return &s.readers
	case t == wire.TypeClaimRequest || t == wire.TypeSettleRequest:
		return &s.workers
	case (t == wire.TypeProduceRequest || t == wire.TypeWriteKeyRequest) && payload <= loopBytes:
		return &s.writers
	}
	return nil
}

// loopBytes is the largest write for a loop.
const loopBytes = 2 << 10

// joinLoop counts a request that was begun. After many of one kind a loop serves the connection, for as long as more of them come.
func (c *conn) joinLoop(f *wire.Frame) (err error) {
	loops := c.srv.loopsFor(f.Type, len(f.Payload))
	if c.streak.Add(loops); !c.streak.Long() || c.reader.Buffered() > 0 || c.meter != nil { // a client with a quota may have to wait
		return nil
	}
	c.sendGathered()
	c.streak.Run(c.nc, func(m *transport.Member) {
		begin := func() { err = c.beginBuffered(loops, c.begin) }
		worker := workerTurn{c: c}
		for err == nil && m.InLoop() && c.reader.Buffered() == 0 && !c.out.full(c.srv.cfg.MaxInFlight) {
			if err = c.reader.Wait(); err != nil {
				return
			}
			if loops == &c.srv.workers {
				err = worker.run(m)
			} else {
				c.gathering.Store(true)
				m.Commit(begin)
				c.gathering.Store(false)
			}
			c.sendGathered()
		}
	})
	return err
}

// beginBuffered begins the requests that have come whole, as long as they are for these loops and need not wait.
func (c *conn) beginBuffered(loops *transport.Loops, begin func(wire.Frame, int64) error) error {
	for {
		h, whole := c.reader.Peek()
		if !whole || c.srv.loopsFor(h.Type, h.Payload) != loops || checkHeader(h) != nil || !c.produces.try(int64(h.Payload)) {
			return nil
		}
		f, _ := c.reader.Next() // it is in the buffer
		c.srv.metrics.bytesIn.Add(float64(wire.HeaderSize + h.Message + h.Payload))
		if err := begin(f, int64(h.Payload)); err != nil {
			return &violation{f.ID, err}
		}
	}
}

// commit makes the writes of a loop's turn one commit round.
func (s *Server) commit(begin func()) (more bool) {
	s.broker.LeadAlone(begin)
	return false
}
