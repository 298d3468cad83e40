package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// maxLoopFrameBytes is the largest Produce request that an event loop serves.
const maxLoopFrameBytes = 2 << 10

// looped is a connection while it is in one of the broker's event loops, which it shares with native writers. One thread then reads
// its requests, commits their batches and sends the responses.
//
// The responder's goroutine has no calls in that time. When the connection leaves the loop, which it may do in the middle of a
// request, the responder takes over those that are unanswered.
type looped struct {
	c      *conn
	member *eventloop.Member
	socket eventloop.TryWriter
	// pending holds the unanswered calls, in order. congested is set once the socket has not taken a whole response.
	pending   []*call
	congested bool
}

// shouldJoinLoop is called when a request has begun to arrive. It reports whether that continues a long run of small writes.
func (c *conn) shouldJoinLoop() bool {
	if !c.hasSmallProduce() {
		c.streak.Add(nil)
		return false
	}
	c.streak.Add(c.srv.cfg.Service.WriteLoops())
	return c.streak.Long() && c.unanswered.Load() == 0
}

// hasSmallProduce reports whether the next request has arrived completely, and is one that an event loop can serve.
func (c *conn) hasSmallProduce() bool {
	key, ok := c.in.peekKey(maxLoopFrameBytes)
	return ok && key == kmsg.Produce && c.login.session != nil && !c.login.expectsBareToken() && !c.login.session.HasQuota()
}

// serveInLoop serves small writes until another request arrives or the loop releases the connection. It does nothing if no loop can
// take the connection.
func (c *conn) serveInLoop() (err error) {
	c.streak.Run(c.nc, func(m *eventloop.Member) {
		l := &looped{c: c, member: m, socket: eventloop.TryWriterOf(c.nc)}
		c.member = m
		m.OnResume(l.respond)
		err = l.serve()
		m.Leave()
	})
	c.member = nil
	return err
}

func (l *looped) serve() error {
	c, flush := l.c, l.c.lanes.flush
	for l.canRead() {
		for l.canRead() {
			k, err := c.readCall()
			if err != nil {
				return err
			}
			if k.outcomes == nil { // its version is not supported
				l.member.Leave()
			}
			if !l.member.InLoop() {
				c.passToResponder(k)
				return nil
			}
			l.pending = append(l.pending, k)
		}
		if l.member.Commit(flush); !l.member.InLoop() {
			return nil
		}
		if err := c.in.await(); err != nil {
			return err
		}
	}
	return nil
}

func (l *looped) canRead() bool {
	return l.member.InLoop() && len(l.pending) < maxPipelined && l.c.reading.Err() == nil && l.c.hasSmallProduce()
}

// respond sends the responses that are ready, without blocking. It runs whenever the connection is resumed.
func (l *looped) respond() {
	if !l.member.InLoop() {
		for _, k := range l.pending {
			l.c.calls <- k // the channel has room for maxPipelined
		}
		l.pending = nil
		return
	}
	n := 0
	for ; n < len(l.pending) && !l.congested && l.pending[n].outcomes.complete(); n++ {
		k := l.pending[n]
		k.complete()
		if l.congested = !k.trySend(l.socket); l.congested {
			l.member.LeaveSoon()
			break
		}
		l.c.finish(k)
	}
	l.pending = slices.Delete(l.pending, 0, n)
}
