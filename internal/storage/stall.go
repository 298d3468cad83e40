package storage

import (
	"sync/atomic"
	"time"
)

// roundTimer measures the group commit in progress. It can be read without a lock, which a hung commit might hold.
type roundTimer struct {
	origin time.Time
	// began is the commit's start in nanoseconds after origin, plus one. It is 0 between commits.
	began atomic.Int64
}

func (t *roundTimer) start(now time.Time) { t.began.Store(int64(now.Sub(t.origin)) + 1) }
func (t *roundTimer) stop()               { t.began.Store(0) }

// CommitPending returns how long the group commit in progress has been waiting for the disk, or 0 if there is none. It
// never blocks.
func (s *Store) CommitPending() time.Duration {
	t := &s.writer.timer
	if began := t.began.Load(); began > 0 {
		return time.Since(t.origin) - time.Duration(began-1)
	}
	return 0
}
