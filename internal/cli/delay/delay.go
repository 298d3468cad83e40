// Package delay makes one machine behave like several with a network between them and slow disks, for benchmarks
// and fault tests.
//
// A [Network] delays TCP connections, and a [Disk] delays syncs. Neither limits throughput: bytes that are sent
// together arrive together, and concurrent syncs overlap. A delay is never shorter than requested. On a busy
// machine it is longer, so both measure the delay that they achieve.
//
// An idle Go program rounds its timers up to whole milliseconds, which is as long as the delays of interest. On
// Linux the package therefore uses the kernel's timers. Elsewhere it uses Go's.
package delay

import (
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/status"
)

// Max is the longest delay that a benchmark accepts. It stays well below the time after which nodes consider each
// other dead.
const Max = 200 * time.Millisecond

// Check returns a usage error if d is not a valid value for the named flag.
func Check(flag string, d time.Duration) error {
	if d < 0 || d > Max {
		return status.New(status.UsageError, "%s must be between 0s and %s, got %s", flag, Max, d)
	}
	return nil
}

// Total is a number of delays and their sum.
type Total struct {
	Count int64
	Sum   time.Duration
}

// Add returns the sum of two totals.
func (t Total) Add(other Total) Total { return Total{t.Count + other.Count, t.Sum + other.Sum} }

// Since returns the delays that were added after the earlier total was taken.
func (t Total) Since(earlier Total) Total { return Total{t.Count - earlier.Count, t.Sum - earlier.Sum} }

// Mean returns the mean delay, or 0 if there was none.
func (t Total) Mean() time.Duration { return t.Sum / time.Duration(max(t.Count, 1)) }

// meter accumulates a Total. It is safe for concurrent use.
type meter struct{ count, sum atomic.Int64 }

func (m *meter) add(d time.Duration) {
	m.count.Add(1)
	m.sum.Add(int64(d))
}

func (m *meter) total() Total { return Total{m.count.Load(), time.Duration(m.sum.Load())} }
