package eventloop

import "net"

// A connection joins an event loop after firstStreak consecutive requests that a loop could have served, or
// after LongStreak such requests if it has left a loop before. The thresholds exist because joining and leaving
// cost as much as a few requests.
const (
	firstStreak = 16
	LongStreak  = 64
)

// Streak counts a connection's consecutive requests that one pool of event loops could serve, to decide when
// the connection should join a loop.
type Streak struct {
	loops *Loops
	n     int
	ran   bool
}

// Add records a request, given the pool of event loops that can serve it, and reports whether the previous
// request had the same pool. Pass nil for a request that no loop can serve.
func (s *Streak) Add(loops *Loops) bool {
	if loops == nil || loops != s.loops {
		s.loops, s.n = loops, 0
		return false
	}
	s.n++
	return true
}

// Long reports whether the connection has sent enough consecutive requests that an event loop could serve for
// joining one to pay off.
func (s *Streak) Long() bool { return s.n >= LongStreak || s.n >= firstStreak && !s.ran }

// Run serves the connection in the pool of event loops that suits its recent requests (see [Loops.Run]), and
// then resets the count of consecutive requests.
func (s *Streak) Run(nc net.Conn, serve func(*Member)) {
	s.loops.Run(nc, serve)
	s.n, s.ran = 0, true
}
