//go:build !linux

package cli

import (
	"os"
	"time"
)

// pipeProbe returns nil, because pipes are not probed on this platform. All written output counts as read.
func pipeProbe(*os.File) func(wait time.Duration) (left int, gone bool) { return nil }
