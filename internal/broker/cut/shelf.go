package cut

import (
	"slices"
	"sync"
	"time"
)

const (
	shelfLife  = time.Minute
	shelfSpace = 4
)

// Shelf keeps cuts between the requests for their pages. It keeps only the newest few, each for at most a minute. The zero
// value is empty, and safe for concurrent use.
type Shelf struct {
	mu   sync.Mutex
	cuts []shelved
}

type shelved struct {
	*Cut
	expiry *time.Timer
}

// Put adds a cut.
func (s *Shelf) Put(c *Cut) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.cuts) == shelfSpace {
		s.remove(0)
	}
	s.cuts = append(s.cuts, shelved{c, time.AfterFunc(shelfLife, func() { s.Get(c.ID) })})
}

// Get removes and returns a cut, or returns nil if the shelf does not have it.
func (s *Shelf) Get(id ID) *Cut {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.cuts, func(c shelved) bool { return c.ID == id }); i >= 0 {
		return s.remove(i)
	}
	return nil
}

func (s *Shelf) remove(i int) *Cut {
	c := s.cuts[i]
	c.expiry.Stop()
	s.cuts = slices.Delete(s.cuts, i, i+1)
	return c.Cut
}
