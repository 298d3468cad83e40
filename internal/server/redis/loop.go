package redis

import "github.com/quirelog/quire/internal/network/eventloop"

// loopsFor returns the event loops that can run cmd, or nil if cmd may block. Reads have separate loops so that
// they never wait for a disk sync.
func (s *Server) loopsFor(cmd *command) *eventloop.Loops {
	switch {
	case cmd == nil || cmd.run != nil:
	case cmd.access == writes:
		return &s.writers
	case cmd.access == reads && cmd.stream == nil:
		return &s.readers
	}
	return nil
}

// wantsLoop reports whether the connection should join an event loop that it shares with other connections. It
// must have sent many consecutive commands that such a loop can run, must be authenticated, and must be unable
// to block on a quota, on topic creation or on pub/sub.
func (c *conn) wantsLoop() bool {
	return c.streak.Long() && !c.unauthenticated() && !c.redis.MayBlock() && c.sub == nil
}

func (c *conn) serveInLoop() {
	c.streak.Run(c.nc, func(m *eventloop.Member) {
		for c.member.Store(m); m.InLoop() && !c.closing; {
			c.step()
		}
	})
	c.member.Store(nil)
}
