package tasks

import (
	"context"
	"iter"
	"time"
)

// Every yields 0, 1, 2 and so on, once per interval, until ctx is done. The first tick comes after one interval. Ticks that a slow
// loop misses are dropped.
func Every(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for tick := 0; ; tick++ {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if !yield(tick) {
				return
			}
		}
	}
}
