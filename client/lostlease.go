package client

import (
	"log/slog"
	"sync"
	"time"
)

// A worker logs at most maxLostLeaseWarnings in each lostLeaseInterval.
const (
	maxLostLeaseWarnings = 10
	lostLeaseInterval    = 30 * time.Second
)

// lostLeaseLog logs the jobs whose lease was lost. It is safe for concurrent use.
type lostLeaseLog struct {
	mu       sync.Mutex
	since    time.Time
	warnings int
}

func (l *lostLeaseLog) warn(job Job) {
	if l.allow() {
		slog.Warn("quire: a job lost its lease: it was canceled, or another worker may get it", "job", job.ID, "attempt", job.Attempt)
	}
}

func (l *lostLeaseLog) allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= lostLeaseInterval {
		l.since, l.warnings = time.Now(), 0
	}
	l.warnings++
	return l.warnings <= maxLostLeaseWarnings
}
