package httpfront

import (
	"context"
	"time"

	"github.com/quirelog/quire/status"
)

// memoryTimeout is how long a request waits for a memory reservation.
const memoryTimeout = 10 * time.Second

// reserveMemory reserves n bytes of the server's memory budget and returns a function that releases them. It
// fails with status.Overloaded after memoryTimeout.
func (q *request) reserveMemory(n int64) (func(), error) {
	if err := q.s.acquireMemory(q.Context(), n); err != nil {
		return nil, err
	}
	return func() { q.s.releaseMemory(n) }, nil
}

// tryAcquireMemory reserves n bytes, or the whole budget if that is less, if they are available now.
func (s *Server) tryAcquireMemory(n int64) bool {
	n = min(n, s.memoryBytes)
	ok := s.memory.TryAcquire(n)
	if ok {
		s.memoryInUse.Add(n)
	}
	return ok
}

func (s *Server) acquireMemory(ctx context.Context, n int64) error {
	if s.tryAcquireMemory(n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	n = min(n, s.memoryBytes)
	if s.memory.Acquire(ctx, n) != nil {
		return status.New(status.Overloaded, "request memory limit reached")
	}
	s.memoryInUse.Add(n)
	return nil
}

func (s *Server) releaseMemory(n int64) {
	n = min(n, s.memoryBytes)
	s.memoryInUse.Add(-n)
	s.memory.Release(n)
}

// deliveryCost estimates the memory needed to send a delivery of n bytes: its batches, plus the JSON encoding
// of one record.
func deliveryCost(n int) int64 { return 3 * int64(n) }

// deliveryMemory charges the deliveries of a subscription to the server's memory budget.
type deliveryMemory struct{ s *Server }

func (m deliveryMemory) TryReserve(n int) bool { return m.s.tryAcquireMemory(deliveryCost(n)) }

func (m deliveryMemory) Reserve(ctx context.Context, n int) error {
	return m.s.acquireMemory(ctx, deliveryCost(n))
}

func (m deliveryMemory) Release(n int) {
	if n > 0 {
		m.s.releaseMemory(deliveryCost(n))
	}
}
