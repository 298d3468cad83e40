package client

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestEachStuckHandlerIsAbandonedAtItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorker(t.Context(), workerConfig{timeout: time.Minute}, 1)
		defer w.close()
		var calls sync.WaitGroup
		for _, takes := range []time.Duration{30, 500, 25, 62, 500, 1, 1, 1, 1, 1, 1, 1, 500} {
			calls.Go(func() {
				began, takes := time.Now(), takes*time.Second
				err := w.call(t.Context(), func(context.Context) error { <-time.After(takes); return nil })
				if took := time.Since(began); took != min(takes, time.Minute+cancelGrace) || errors.Is(err, ErrHandlerTimeout) != (takes > time.Minute) {
					t.Errorf("a handler of %v finished after %v with %v", takes, took, err)
				}
			})
			virtual.Sleep(10 * time.Second)
		}
		calls.Wait()
		if virtual.Sleep(time.Hour); w.abandoned.Load() != 0 {
			t.Errorf("%d handlers still count as running", w.abandoned.Load())
		}
	})
}

func TestTimeLimitsAddNoAllocationToCall(t *testing.T) {
	w, _ := newWorker(t.Context(), workerConfig{timeout: math.MaxInt64, shutdownTimeout: time.Minute}, 1)
	defer w.close()
	finish := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	if n := testing.AllocsPerRun(100, func() { w.newCall(t.Context(), finish).run(context.Context.Err) }); n > 1 {
		t.Errorf("a call makes %v allocations, want 1", n)
	}
}
