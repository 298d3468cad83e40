package storage

import (
	"container/list"
	"sync"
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

func (t *roundTimer) elapsed() time.Duration {
	if began := t.began.Load(); began > 0 {
		return time.Since(t.origin) - time.Duration(began-1)
	}
	return 0
}

// pendingSet measures operations that run concurrently.
type pendingSet struct {
	mu     sync.Mutex
	starts list.List // of time.Time, oldest first
}

// add records the start of an operation, and returns the argument for remove.
func (p *pendingSet) add() *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.starts.PushBack(time.Now())
}

func (p *pendingSet) remove(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.starts.Remove(e)
}

// longest returns the age of the oldest operation, or 0 if there is none.
func (p *pendingSet) longest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if oldest := p.starts.Front(); oldest != nil {
		return time.Since(oldest.Value.(time.Time))
	}
	return 0
}

// CommitPending returns how long the oldest group commit, large write or interval sync in progress has been waiting for the
// disk, or 0 if there is none. It does not wait for the disk itself.
func (s *Store) CommitPending() time.Duration {
	return max(s.writer.timer.elapsed(), s.backgroundIO.longest())
}
