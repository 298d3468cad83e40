package storage

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// spaceMonitor tracks free disk space, so that appends are rejected while there is still space for writes that
// must not fail.
type spaceMonitor struct {
	fs  vfs.FS
	dir string
	min int64

	mu      sync.Mutex
	checked time.Time
	scarce  bool
}

// spaceInterval is how long a free-space measurement is cached.
const spaceInterval = 250 * time.Millisecond

// low reports whether appends should be rejected for lack of space. Once low, it stays low until 25% more than
// the minimum is free.
func (s *spaceMonitor) low() bool {
	if s.min < 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.checked) < spaceInterval {
		return s.scarce
	}
	s.checked = time.Now()
	need := s.min
	if s.scarce {
		need += need / 4
	}
	usage, err := s.fs.GetDiskUsage(s.dir)
	s.scarce = err == nil && usage.AvailBytes < uint64(need)
	return s.scarce
}

// Free returns the available disk space.
func (s *Store) Free() (bytes uint64, err error) {
	usage, err := s.fs.GetDiskUsage(s.dir)
	return usage.AvailBytes, err
}

// markFull records that a write failed for lack of space.
func (s *spaceMonitor) markFull() {
	if s.min < 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked, s.scarce = time.Now(), true
}
