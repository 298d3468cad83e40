package native

import (
	"context"
	"slices"
	"sync"
)

// budget is a weighted semaphore that counts bytes. Waiters are served in FIFO order, so that small requests
// cannot starve a large one.
type budget struct {
	size int64

	mu       sync.Mutex
	reserved int64
	waiters  []*waiter
}

type waiter struct {
	n     int64
	ready chan struct{} // closed once the n bytes are granted
}

func newBudget(size int64) *budget { return &budget{size: size} }

// acquire blocks until it has reserved n bytes, capped at the budget's size, and returns the amount reserved.
// If ctx is done first, it returns ctx's cause.
func (b *budget) acquire(ctx context.Context, n int64) (int64, error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	n = min(n, b.size)
	b.mu.Lock()
	if len(b.waiters) == 0 && b.reserved+n <= b.size {
		b.reserved += n
		b.mu.Unlock()
		return n, nil
	}
	w := &waiter{n: n, ready: make(chan struct{})}
	b.waiters = append(b.waiters, w)
	b.mu.Unlock()
	select {
	case <-w.ready:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		return n, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.waiters, w); i >= 0 {
		b.waiters = slices.Delete(b.waiters, i, i+1)
	} else {
		b.reserved -= n // granted concurrently with the cancellation
	}
	b.wakeWaiters()
	return 0, context.Cause(ctx)
}

// try reserves n bytes if they are available immediately.
func (b *budget) try(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiters) > 0 || b.reserved+n > b.size {
		return false
	}
	b.reserved += n
	return true
}

// release returns n bytes to the budget.
func (b *budget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reserved -= n
	b.wakeWaiters()
}

// wouldBlock reports whether acquiring n bytes would block.
func (b *budget) wouldBlock(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0 || b.reserved+min(n, b.size) > b.size
}

func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reserved
}

// hasWaiters reports whether any goroutine is blocked in acquire.
func (b *budget) hasWaiters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0
}

func (b *budget) wakeWaiters() {
	for len(b.waiters) > 0 && b.reserved+b.waiters[0].n <= b.size {
		b.reserved += b.waiters[0].n
		close(b.waiters[0].ready)
		b.waiters = slices.Delete(b.waiters, 0, 1)
	}
}

// allowance pairs a connection's own budget with the budget shared by all connections. It acquires from its own
// budget first, so that a connection blocked on its own limit does not tie up more of the shared one.
type allowance struct {
	own, shared *budget
}

// acquire reserves n bytes from both budgets, capped at the connection's limit, and returns the amount
// reserved.
func (a allowance) acquire(ctx context.Context, n int64) (int64, error) {
	n, err := a.own.acquire(ctx, n)
	if err != nil {
		return 0, err
	}
	if _, err := a.shared.acquire(ctx, n); err != nil {
		a.own.release(n)
		return 0, err
	}
	return n, nil
}

// try reserves n bytes if they are available immediately.
func (a allowance) try(n int64) bool {
	switch {
	case n == 0:
		return true
	case !a.own.try(n):
		return false
	case a.shared.try(n):
		return true
	}
	a.own.release(n)
	return false
}

// wouldBlock reports whether acquiring n bytes would block.
func (a allowance) wouldBlock(n int64) bool { return a.own.wouldBlock(n) || a.shared.wouldBlock(n) }

// release returns n bytes to both budgets.
func (a allowance) release(n int64) {
	if n > 0 {
		a.own.release(n)
		a.shared.release(n)
	}
}
