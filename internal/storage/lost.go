package storage

// CreateWithLost is like Create, for restoring a segment whose last records are unrecoverable. Once the segment
// is sealed, it reports that many records as lost. The count becomes durable when the store is closed.
func (s *Store) CreateWithLost(m Meta, lost uint64) (*Segment, error) {
	s.mu.Lock()
	instance := s.nextInstance
	s.nextInstance++
	s.mu.Unlock()
	g := s.newSegment(instance, m, m.startTip(), false, lost)
	g.index.whole = true
	return g, s.submitAndWait(func(done func(error)) error { return s.submit(op{kind: opCreate, seg: g, done: done}) })
}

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
