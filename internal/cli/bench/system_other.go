//go:build !linux

package bench

import (
	"runtime"

	"github.com/quirelog/quire/status"
)

// dropCache returns an error, because it is supported only on Linux.
func dropCache(string) error {
	return status.New(status.NotSupported, "the page cache cannot be dropped on %s; run without --cold", runtime.GOOS)
}

// filesystem returns "", because the type is not detected on this platform.
func filesystem(string) string { return "" }

// kernel returns "", because the release is not detected on this platform.
func kernel() string { return "" }
