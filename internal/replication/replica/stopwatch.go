package replica

import (
	"sync/atomic"
	"time"
)

// Stopwatch is a monotonic clock that includes the time for which the machine was suspended, as leases and
// timeouts require. Go's monotonic clock stops during suspension on Linux and macOS, and the wall clock can be
// set.
type Stopwatch struct {
	start time.Time
	// slept returns how long the machine has been suspended since boot. The field named "before" holds its
	// result from when the stopwatch started.
	slept  func() time.Duration
	before time.Duration

	// skew is the difference between the wall clock and the monotonic clock, in nanoseconds, when the suspended
	// time was last queried. While that difference stays the same, the machine has not been suspended. asleep
	// caches the total suspended time since the stopwatch started.
	skew   atomic.Int64
	asleep atomic.Int64
}

// NewStopwatch returns a running Stopwatch.
func NewStopwatch() *Stopwatch { return newStopwatch(slept) }

func newStopwatch(slept func() time.Duration) *Stopwatch {
	w := &Stopwatch{start: time.Now(), slept: slept, before: slept()}
	w.skew.Store(w.start.UnixNano())
	return w
}

// Elapsed returns the time since the Stopwatch started. It never decreases.
func (w *Stopwatch) Elapsed() time.Duration {
	now := time.Now()
	awake := now.Sub(w.start)
	return awake + w.sleep(now.UnixNano()-int64(awake))
}

// minDetectableSleep is the shortest suspension that can be distinguished from the delay between reading two
// clocks.
const minDetectableSleep = time.Millisecond

// sleep returns the suspended time since the start. The system calls are comparatively slow, so it makes them
// only after the wall clock has jumped.
func (w *Stopwatch) sleep(skew int64) time.Duration {
	if jump := time.Duration(skew - w.skew.Load()); jump.Abs() > minDetectableSleep {
		for {
			known := w.asleep.Load()
			now := int64(w.slept() - w.before)
			if now-known < int64(minDetectableSleep) || w.asleep.CompareAndSwap(known, now) {
				break
			}
		}
		w.skew.Store(skew)
	}
	return time.Duration(w.asleep.Load())
}
