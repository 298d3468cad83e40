package tasks

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEveryTicksUntilContextIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		if ticks := slices.Collect(Every(ctx, time.Second)); !slices.Equal(ticks, []int{0, 1, 2}) {
			t.Errorf("got the ticks %v in 3.5 intervals", ticks)
		}
	})
}
