package native

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestBudgetIsFIFO(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(10)
		mustAcquire(t, b, 6)
		served := make(chan int64, 2)
		for _, n := range []int64{8, 1} {
			go func() { served <- mustAcquire(t, b, n) }()
			synctest.Wait()
		}
		// The request for 1 would fit, but it is queued after the request for 8, which does not.
		if len(served) != 0 {
			t.Errorf("served %d", <-served)
		}
		b.release(6)
		if n := <-served + <-served; n != 9 || b.reserved != 9 {
			t.Errorf("served %d, reserved %d, want 9 of each", n, b.reserved)
		}
	})
}

func TestBudgetCapsOversizedRequest(t *testing.T) {
	b := newBudget(10)
	if n := mustAcquire(t, b, 1000); n != 10 {
		t.Errorf("acquired %d, want 10", n)
	}
}

func TestBudgetRemovesCanceledWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(10)
		mustAcquire(t, b, 6)
		ctx, cancel := context.WithCancelCause(t.Context())
		failed := make(chan error)
		go func() {
			_, err := b.acquire(ctx, 8)
			failed <- err
		}()
		served := make(chan struct{})
		synctest.Wait()
		go func() {
			mustAcquire(t, b, 1)
			close(served)
		}()
		synctest.Wait()
		cause := errors.New("enough")
		cancel(cause)
		if err := <-failed; err != cause {
			t.Errorf("got %v, want the cause", err)
		}
		// The next waiter is served, and no budget is leaked.
		<-served
		b.release(6)
		b.release(1)
		if b.reserved != 0 || b.hasWaiters() {
			t.Errorf("reserved = %d, want 0 and no waiters", b.reserved)
		}
	})
}

func TestAllowanceAcquiresOwnBudgetFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newBudget(20)
		a, other := allowance{newBudget(10), shared}, allowance{newBudget(10), shared}
		if _, err := a.acquire(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			_, _ = a.acquire(ctx, 10)
			close(ended)
		}()
		synctest.Wait()
		if _, err := other.acquire(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
		cancel()
		<-ended
		a.release(10)
		other.release(10)
		if shared.reserved != 0 || a.own.reserved != 0 {
			t.Errorf("reserved = %d and %d, want 0", shared.reserved, a.own.reserved)
		}
	})
}

func mustAcquire(t *testing.T, b *budget, n int64) int64 {
	got, err := b.acquire(t.Context(), n)
	if err != nil {
		t.Error(err)
	}
	return got
}
