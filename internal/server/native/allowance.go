package native

import (
	"context"

	"github.com/quirelog/quire/internal/base/membudget"
)

// allowance pairs a connection's own budget with the budget shared by all connections. It acquires from its own
// budget first, so that a connection blocked on its own limit does not tie up more of the shared one.
type allowance struct {
	own, shared *membudget.Semaphore
}

// acquire reserves n bytes from both budgets, capped at the connection's limit, and returns the amount
// reserved.
func (a allowance) acquire(ctx context.Context, n int64) (int64, error) {
	n = min(n, a.own.Size())
	if err := a.own.Acquire(ctx, n); err != nil {
		return 0, err
	}
	if err := a.shared.Acquire(ctx, n); err != nil {
		a.own.Release(n)
		return 0, err
	}
	return n, nil
}

// try reserves n bytes if they are available immediately.
func (a allowance) try(n int64) bool {
	switch {
	case n == 0:
		return true
	case n > min(a.own.Size(), a.shared.Size()) || !a.own.TryAcquire(n):
		return false
	case a.shared.TryAcquire(n):
		return true
	}
	a.own.Release(n)
	return false
}

// wouldBlock reports whether acquiring n bytes would block.
func (a allowance) wouldBlock(n int64) bool { return a.own.WouldBlock(n) || a.shared.WouldBlock(n) }

// release returns n bytes to both budgets.
func (a allowance) release(n int64) {
	if n > 0 {
		a.own.Release(n)
		a.shared.Release(n)
	}
}
