// Package timeofday decides what time it is when clocks can be wrong and can be set. It follows one rule: a duration is
// measured in elapsed time, and a wall clock only names the moment.
//
//   - An [Agreement] yields the cluster time. It advances with elapsed time, and steps only with a majority of the clocks.
//   - A [LogClock] yields the append times of a range. They keep advancing after the cluster time has stepped back.
//   - A [History] and [Ages] tell how long ago a timestamp was taken, whatever steps have happened since.
//
// The package is deterministic. Every argument named elapsed is a reading of the process's monotonic clock. A wall clock
// is represented by its origin: its reading minus the elapsed time, which stays the same until the clock is set.
package timeofday

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Tolerance is how far two clocks may differ and still agree. A larger change of one clock is a step.
const Tolerance = time.Second

// Agree reports whether two times are within Tolerance of each other.
func Agree(a, b ident.Timestamp) bool { return within(a, b, Tolerance) }

func within(a, b ident.Timestamp, d time.Duration) bool { return a <= b.Add(d) && b <= a.Add(d) }
