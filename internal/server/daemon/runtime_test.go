//go:build ci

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
		}, func() { released = append(released, checks) }, func(idle bool) {
			if want := checks >= 5+expiryChecks; idle != want {
				t.Errorf("idle is %v at check %d, want %v", idle, checks, want)
			}
		})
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

func TestOnlyLongLivedHeapRaisesLimit(t *testing.T) {
	const budget = 256 << 20
	c, large := collector{budget: budget}, heapStats{live: 400 << 20}
	c.afterCollection(heapStats{live: 100 << 20})
	for i := 1; i < recentCollections; i++ {
		if got := c.afterCollection(large); got != budget-programBytes {
			t.Fatalf("after %d collections the limit is %d, want %d", i, got, budget-programBytes)
		}
	}
	if got := c.afterCollection(large); got != 450<<20 {
		t.Errorf("the limit is %d, want %d", got, 450<<20)
	}
}

func TestPausedCollectorLimitsHeapLikeGOGC(t *testing.T) {
	const budget = 1 << 30
	heap := heapStats{live: 100 << 20, overhead: 20 << 20}
	for _, c := range []struct {
		name      string
		collector *collector
		want      int64
	}{
		{"busy", &collector{budget: budget}, budget - programBytes},
		{"idle", &collector{budget: budget, paused: true, percent: 100}, 220 << 20},
		{"idle below GOMEMLIMIT", &collector{initialLimit: 150 << 20, paused: true, percent: 100}, 150 << 20},
		{"idle with GOGC=off", &collector{budget: budget, paused: true, percent: -1}, budget - programBytes},
	} {
		if got := c.collector.limit(heap); got != c.want {
			t.Errorf("%s: the limit is %d, want %d", c.name, got, c.want)
		}
	}
}
