package daemon

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestMemoryIsReleasedOnceAfterBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var checks int64
		var released []int64
		releaseMemory(ctx, func() heapStats {
			checks++
			return heapStats{allocated: min(checks, 5) * (10 << 20), live: 50 << 20}
		}, func() { released = append(released, checks) })
		if want := []int64{5 + expiryChecks}; !slices.Equal(slices.Compact(released), want) {
			t.Errorf("after five busy checks, memory was released at checks %v, want %v", released, want)
		}
	})
}

func TestSoftLimitLeavesRoomForGarbage(t *testing.T) {
	const budget = 256 << 20
	if got := softLimit(budget, heapStats{live: 100 << 20, overhead: 20 << 20}); got != budget-programBytes {
		t.Errorf("with a small heap the limit is %d, want %d", got, budget-programBytes)
	}
	if got := softLimit(budget, heapStats{live: 400 << 20, overhead: 20 << 20}); got != 470<<20 {
		t.Errorf("with a heap above the budget the limit is %d, want %d", got, 470<<20)
	}
}
