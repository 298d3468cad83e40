package redis

import (
	"cmp"
	"net"
	"sync/atomic"
	"time"
)

// CommandBytes returns the memory that is counted against Config.CommandMemory.
func (s *Server) CommandBytes() int64 { return s.reserved.Load() }

// memoryAccount is the memory that one connection's commands and replies count against Config.CommandMemory. It is safe
// for concurrent use.
type memoryAccount struct {
	server *Server
	used   atomic.Int64
}

// reserve counts bytes against the server's limits, and reports whether they fit. A negative value releases memory.
func (a *memoryAccount) reserve(bytes int) bool {
	if shared := a.server.cfg.SharedMemory; bytes > 0 && shared > 0 {
		total := a.server.reserved.Load()
		if others := total - a.used.Load(); total+int64(bytes) > shared && others > shared/16 {
			return false
		}
	}
	if !a.server.reserve(bytes) {
		return false
	}
	a.used.Add(int64(bytes))
	return true
}

// overdraw counts bytes even if they exceed the limits.
func (a *memoryAccount) overdraw(bytes int) {
	a.server.reserved.Add(int64(bytes))
	a.used.Add(int64(bytes))
}

// fits reports whether reserve would succeed at the moment.
func (a *memoryAccount) fits(bytes int) bool { return a.reserve(bytes) && a.reserve(-bytes) }

// reservation is a growing share of the Config.CommandMemory budget. Its first unreservedBytes are not counted, so that
// an exhausted budget does not affect clients with small transactions.
type reservation struct{ bytes int }

const unreservedBytes = 128 << 10

func (r *reservation) grow(a *memoryAccount, total int) error {
	if more := total - unreservedBytes - r.bytes; more > 0 {
		if !a.reserve(more) {
			return errTxnMemory
		}
		r.bytes += more
	}
	return nil
}

func (r *reservation) release(a *memoryAccount) {
	a.reserve(-r.bytes)
	r.bytes = 0
}

// logLimit warns that a client has reached a limit, at most once a second for the whole server.
func (s *Server) logLimit(client net.Conn, err error) {
	if now := time.Now().Unix(); s.lastLimitLog.Swap(now) != now {
		s.cfg.Log.Warn("redis client reached a limit", "client", client.RemoteAddr(), "error", err)
	}
}

// maxPipelineBytes returns how many bytes of pipelined commands one connection may buffer while it is blocked.
func (s *Server) maxPipelineBytes() int { return int(s.cfg.CommandMemory / 2) }

// reserve counts bytes against Config.CommandMemory and reports whether they fit. A negative value releases memory.
func (s *Server) reserve(bytes int) bool {
	if bytes == 0 || s.reserved.Add(int64(bytes)) <= s.cfg.CommandMemory || bytes < 0 {
		return true
	}
	s.reserved.Add(-int64(bytes))
	return false
}

// hasSpare reports whether this many more bytes would leave the command memory nearly unused. Idle connections keep what
// they take this way, so the limit is half of what would deny a large command the use of all memory.
func (s *Server) hasSpare(bytes int) bool {
	return s.reserved.Load()+int64(bytes) <= cmp.Or(s.cfg.SharedMemory, s.cfg.CommandMemory)/32
}

// StreamBytes returns the estimated memory of the loaded streams.
func (s *Server) StreamBytes() int64 { return s.store.StreamBytes() }
