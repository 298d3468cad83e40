//go:build linux || darwin

package replica

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// slept returns how long the machine has been suspended since boot: the difference between a clock that runs
// during suspension and one that does not.
func slept() time.Duration {
	on, still := int32(7), int32(1) // CLOCK_BOOTTIME and CLOCK_MONOTONIC on Linux
	if runtime.GOOS == "darwin" {
		on, still = 6, 8 // CLOCK_MONOTONIC, CLOCK_UPTIME_RAW
	}
	var a, b unix.Timespec
	if unix.ClockGettime(still, &b) != nil || unix.ClockGettime(on, &a) != nil {
		return 0
	}
	return time.Duration(a.Nano() - b.Nano())
}
