package storage

// SealWithLost is like Seal, for a restored segment whose last records are unrecoverable. The segment must have no readers. The
// count becomes durable when the store is closed.
func (g *Segment) SealWithLost(lost uint64) (Info, error) {
	g.mu.Lock()
	if !g.sealing {
		g.lost = lost
	}
	g.mu.Unlock()
	return g.Seal()
}
