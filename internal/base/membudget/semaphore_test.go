package membudget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestSemaphoreIsFIFO(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewSemaphore(10)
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
		b.Release(6)
		if n := <-served + <-served; n != 9 || b.InUse() != 9 {
			t.Errorf("served %d, reserved %d, want 9 of each", n, b.InUse())
		}
	})
}

func TestSemaphoreCapsOversizedRequest(t *testing.T) {
	b := NewSemaphore(10)
	if mustAcquire(t, b, 1000); b.InUse() != 10 || !b.WouldBlock(1) {
		t.Errorf("acquired %d, want all 10", b.InUse())
	}
	if b.Release(1000); b.InUse() != 0 {
		t.Errorf("%d bytes are still reserved", b.InUse())
	}
}

func TestSemaphoreRemovesCanceledWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewSemaphore(10)
		mustAcquire(t, b, 6)
		ctx, cancel := context.WithCancelCause(t.Context())
		failed := make(chan error)
		go func() {
			failed <- b.Acquire(ctx, 8)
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
		b.Release(6)
		b.Release(1)
		if b.InUse() != 0 || b.HasWaiters() {
			t.Errorf("reserved = %d, want 0 and no waiters", b.InUse())
		}
	})
}

func mustAcquire(t *testing.T, b *Semaphore, n int64) int64 {
	if err := b.Acquire(t.Context(), n); err != nil {
		t.Error(err)
	}
	return n
}
