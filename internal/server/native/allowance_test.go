package native

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/membudget"
)

func TestAllowanceAcquiresOwnBudgetFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := membudget.NewSemaphore(20)
		a, other := allowance{membudget.NewSemaphore(10), shared}, allowance{membudget.NewSemaphore(10), shared}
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
		if shared.InUse() != 0 || a.own.InUse() != 0 {
			t.Errorf("reserved = %d and %d, want 0", shared.InUse(), a.own.InUse())
		}
	})
}
