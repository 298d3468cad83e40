//go:build !unix

package bench

import "time"

// ownCPU reports that CPU time is unavailable on this platform.
func ownCPU() (d time.Duration, known bool) { return 0, false }
