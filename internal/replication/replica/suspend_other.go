//go:build !linux && !darwin

package replica

import "time"

// slept returns zero, because the monotonic clock on Windows keeps running during suspension.
func slept() time.Duration { return 0 }
