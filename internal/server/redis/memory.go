package redis

// CommandBytes returns the memory that is counted against Config.CommandMemory.
func (s *Server) CommandBytes() int64 { return s.reserved.Load() }
