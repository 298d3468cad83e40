package membudget

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// Semaphore counts reserved bytes. Waiters are served in FIFO order, so that small requests cannot starve a large one. A reservation
// that is larger than the semaphore takes all of it.
type Semaphore struct {
	size           int64
	free           *semaphore.Weighted
	inUse, waiters atomic.Int64
}

// NewSemaphore returns a semaphore of size bytes.
func NewSemaphore(size int64) *Semaphore {
	return &Semaphore{size: size, free: semaphore.NewWeighted(size)}
}

// TryAcquire reserves n bytes if they are available now and nobody waits.
func (s *Semaphore) TryAcquire(n int64) bool {
	n = min(n, s.size)
	ok := s.free.TryAcquire(n)
	if ok {
		s.inUse.Add(n)
	}
	return ok
}

// Acquire blocks until it has reserved n bytes. If ctx is done first, it returns ctx's cause.
func (s *Semaphore) Acquire(ctx context.Context, n int64) error {
	if ctx.Err() == nil && s.TryAcquire(n) {
		return nil
	}
	s.waiters.Add(1)
	defer s.waiters.Add(-1)
	n = min(n, s.size)
	if s.free.Acquire(ctx, n) != nil {
		return context.Cause(ctx)
	}
	s.inUse.Add(n)
	return nil
}

// Release returns n bytes.
func (s *Semaphore) Release(n int64) {
	n = min(n, s.size)
	s.inUse.Add(-n)
	s.free.Release(n)
}

// WouldBlock reports whether acquiring n bytes would block.
func (s *Semaphore) WouldBlock(n int64) bool {
	return s.HasWaiters() || s.InUse()+min(n, s.size) > s.size
}

// HasWaiters reports whether any goroutine is blocked in Acquire.
func (s *Semaphore) HasWaiters() bool { return s.waiters.Load() > 0 }

// InUse returns the reserved bytes.
func (s *Semaphore) InUse() int64 { return s.inUse.Load() }

// Size returns the capacity in bytes.
func (s *Semaphore) Size() int64 { return s.size }
