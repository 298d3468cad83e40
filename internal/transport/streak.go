package transport

import "net"

// A connection joins a loop after firstStreak requests, and after LongStreak if it has left one before. To join and leave costs as
// much as a few of them.
const (
	firstStreak = 16
	LongStreak  = 64
)

// Streak counts the last requests of a connection that the same loops may serve.
type Streak struct {
	loops *Loops
	n     int
	ran   bool
}

// Add counts a request for some loops, or for none, and says whether it continues the streak.
func (s *Streak) Add(loops *Loops) bool {
	if loops == nil || loops != s.loops {
		s.loops, s.n = loops, 0
		return false
	}
	s.n++
	return true
}

// Long says whether it is time for Run.
func (s *Streak) Long() bool { return s.n >= LongStreak || s.n >= firstStreak && !s.ran }

// Run is that of the loops. It ends the streak.
func (s *Streak) Run(nc net.Conn, serve func(*Member)) {
	s.loops.Run(nc, serve)
	s.n, s.ran = 0, true
}
