package eventloop

import "net"

// A connection joins an event loop after firstStreak consecutive eligible requests, or after LongStreak if it
// has left a loop before. Joining and leaving cost as much as a few requests.
const (
	firstStreak = 16
	LongStreak  = 64
)

// Streak counts a connection's consecutive requests that the same Loops can serve.
type Streak struct {
	loops *Loops
	n     int
	ran   bool
}

// Add records a request, given the pool of event loops that can serve it, and reports whether it continues the
// streak. Pass nil for a request that no loop can serve.
func (s *Streak) Add(loops *Loops) bool {
	if loops == nil || loops != s.loops {
		s.loops, s.n = loops, 0
		return false
	}
	s.n++
	return true
}

// Long reports whether the streak is long enough for the connection to join a loop with Run.
func (s *Streak) Long() bool { return s.n >= LongStreak || s.n >= firstStreak && !s.ran }

// Run calls [Loops.Run] on the streak's loops and then resets the streak.
func (s *Streak) Run(nc net.Conn, serve func(*Member)) {
	s.loops.Run(nc, serve)
	s.n, s.ran = 0, true
}
