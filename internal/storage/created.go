package storage

// CreationMark is a position in the order in which an open store has gained its segments. The zero value comes before
// all of them, including those that it recovered.
type CreationMark uint64

// CreatedSince returns the existing segments that were added after the given mark, in no particular order, and the
// mark for the next call.
func (s *Store) CreatedSince(since CreationMark) (created []Meta, next CreationMark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if since <= s.lastCreated {
		for _, g := range s.segments {
			if g.created >= since {
				created = append(created, g.meta)
			}
		}
	}
	return created, s.lastCreated + 1
}
