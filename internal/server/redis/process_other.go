//go:build !unix

package redis

import "time"

// cpuTime reports that the processor time is unknown on this system.
func cpuTime() (user, system time.Duration, ok bool) { return 0, 0, false }
