package redis

// CommandBytes returns the memory that is counted against Config.CommandMemory.
func (s *Server) CommandBytes() int64 { return s.reserved.Load() }

// reserve counts bytes of a command or reply against the server's limits, and reports whether they fit. A negative
// value releases memory.
func (c *conn) reserve(bytes int) bool {
	if shared := c.s.cfg.SharedMemory; bytes > 0 && shared > 0 {
		used := c.s.reserved.Load()
		if others := used - c.reserved.Load(); used+int64(bytes) > shared && others > shared/16 {
			return false
		}
	}
	if !c.s.reserve(bytes) {
		return false
	}
	c.reserved.Add(int64(bytes))
	return true
}

// hasMemory reports whether reserve would succeed at the moment.
func (c *conn) hasMemory(bytes int) bool { return c.reserve(bytes) && c.reserve(-bytes) }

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

// StreamBytes returns the estimated memory of the loaded streams.
func (s *Server) StreamBytes() int64 { return s.store.StreamBytes() }
