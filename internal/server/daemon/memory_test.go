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
		var looks uint64
		var released []uint64
		releaseMemory(ctx, func() memory {
			looks++
			return memory{allocated: min(looks, 5) << 30, live: 1 << 30, held: 2 << 30}
		}, func() { released = append(released, looks) })
		if !slices.Equal(released, []uint64{6}) {
			t.Errorf("after five busy looks memory was given back at %v", released)
		}
	})
}
