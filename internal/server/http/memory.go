package httpfront

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/status"
)

// memoryTimeout is how long a request waits for a memory reservation.
const memoryTimeout = 10 * time.Second

// acquire reserves n bytes of a budget. It fails with status.Overloaded after memoryTimeout.
func acquire(ctx context.Context, budget *membudget.Semaphore, n int64) error {
	if budget.TryAcquire(n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	if budget.Acquire(ctx, n) != nil {
		return status.New(status.Overloaded, "request memory limit reached")
	}
	return nil
}

// memoryIsContended reports whether a request is waiting for memory.
func (s *Server) memoryIsContended() bool {
	return s.memory.HasWaiters() || s.deliveries.HasWaiters()
}

// reserveMemory reserves n bytes of the server's memory budget and returns a function that releases them. It
// fails with status.Overloaded after memoryTimeout.
func (q *request) reserveMemory(n int64) (func(), error) {
	if err := acquire(q.Context(), q.s.memory, n); err != nil {
		return nil, err
	}
	q.w.stall.reservations.Add(1)
	return func() {
		q.w.stall.reservations.Add(-1)
		q.s.memory.Release(n)
	}, nil
}

// deliveryCost estimates the memory needed to send a delivery of n bytes: its batches, plus the JSON encoding
// of one record.
func deliveryCost(n int) int64 { return 3 * int64(n) }

// deliveryMemory charges the deliveries of a subscription or a claim to the server's memory budget. Consumers read at
// their own pace, so together they get only Server.deliveries, and leave the rest to other requests.
type deliveryMemory struct{ q *request }

func (m deliveryMemory) cost(n int) int64 { return min(deliveryCost(n), m.q.s.deliveries.Size()) }

func (m deliveryMemory) TryReserve(n int) bool {
	s, cost := m.q.s, m.cost(n)
	if !s.deliveries.TryAcquire(cost) {
		return false
	}
	if !s.memory.TryAcquire(cost) {
		s.deliveries.Release(cost)
		return false
	}
	m.q.w.stall.reservations.Add(1)
	return true
}

func (m deliveryMemory) Reserve(ctx context.Context, n int) error {
	s, cost := m.q.s, m.cost(n)
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	if err := acquire(ctx, s.deliveries, cost); err != nil {
		return err
	}
	if err := acquire(ctx, s.memory, cost); err != nil {
		s.deliveries.Release(cost)
		return err
	}
	m.q.w.stall.reservations.Add(1)
	return nil
}

func (m deliveryMemory) Release(n int) {
	if n > 0 {
		m.q.w.stall.reservations.Add(-1)
		m.q.s.memory.Release(m.cost(n))
		m.q.s.deliveries.Release(m.cost(n))
	}
}
