package httpfront

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/status"
)

// memoryTimeout is how long a request waits for a memory reservation.
const memoryTimeout = 10 * time.Second

// budget is an amount of memory that requests reserve in FIFO order. A reservation that is larger than the budget takes
// all of it.
type budget struct {
	size           int64
	free           *semaphore.Weighted
	inUse, waiters atomic.Int64
}

func newBudget(size int64) *budget { return &budget{size: size, free: semaphore.NewWeighted(size)} }

// tryAcquire reserves n bytes if they are available now.
func (b *budget) tryAcquire(n int64) bool {
	n = min(n, b.size)
	ok := b.free.TryAcquire(n)
	if ok {
		b.inUse.Add(n)
	}
	return ok
}

// acquire reserves n bytes. It fails with status.Overloaded after memoryTimeout.
func (b *budget) acquire(ctx context.Context, n int64) error {
	if b.tryAcquire(n) {
		return nil
	}
	b.waiters.Add(1)
	defer b.waiters.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	n = min(n, b.size)
	if b.free.Acquire(ctx, n) != nil {
		return status.New(status.Overloaded, "request memory limit reached")
	}
	b.inUse.Add(n)
	return nil
}

func (b *budget) release(n int64) {
	n = min(n, b.size)
	b.inUse.Add(-n)
	b.free.Release(n)
}

// memoryIsContended reports whether a request is waiting for memory.
func (s *Server) memoryIsContended() bool {
	return s.memory.waiters.Load() > 0 || s.deliveries.waiters.Load() > 0
}

// reserveMemory reserves n bytes of the server's memory budget and returns a function that releases them. It
// fails with status.Overloaded after memoryTimeout.
func (q *request) reserveMemory(n int64) (func(), error) {
	if err := q.s.memory.acquire(q.Context(), n); err != nil {
		return nil, err
	}
	q.w.stall.reservations.Add(1)
	return func() {
		q.w.stall.reservations.Add(-1)
		q.s.memory.release(n)
	}, nil
}

// deliveryCost estimates the memory needed to send a delivery of n bytes: its batches, plus the JSON encoding
// of one record.
func deliveryCost(n int) int64 { return 3 * int64(n) }

// deliveryMemory charges the deliveries of a subscription or a claim to the server's memory budget. Consumers read at
// their own pace, so together they get only Server.deliveries, and leave the rest to other requests.
type deliveryMemory struct{ q *request }

func (m deliveryMemory) cost(n int) int64 { return min(deliveryCost(n), m.q.s.deliveries.size) }

func (m deliveryMemory) TryReserve(n int) bool {
	s, cost := m.q.s, m.cost(n)
	if !s.deliveries.tryAcquire(cost) {
		return false
	}
	if !s.memory.tryAcquire(cost) {
		s.deliveries.release(cost)
		return false
	}
	m.q.w.stall.reservations.Add(1)
	return true
}

func (m deliveryMemory) Reserve(ctx context.Context, n int) error {
	s, cost := m.q.s, m.cost(n)
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	if err := s.deliveries.acquire(ctx, cost); err != nil {
		return err
	}
	if err := s.memory.acquire(ctx, cost); err != nil {
		s.deliveries.release(cost)
		return err
	}
	m.q.w.stall.reservations.Add(1)
	return nil
}

func (m deliveryMemory) Release(n int) {
	if n > 0 {
		m.q.w.stall.reservations.Add(-1)
		m.q.s.memory.release(m.cost(n))
		m.q.s.deliveries.release(m.cost(n))
	}
}
