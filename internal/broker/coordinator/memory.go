package coordinator

// ReadAheadBytes returns the memory that is counted against Config.ReadAheadBytes.
func (c *Coordinator) ReadAheadBytes() int64 { return c.ahead.used.Load() }
