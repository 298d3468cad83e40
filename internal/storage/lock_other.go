//go:build !darwin && !dragonfly && !freebsd && !linux && !netbsd && !openbsd

package storage

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// lockFd does nothing here. Windows prevents any other open of the LOCK file, under any path, while it is open.

func lockFd(uintptr) error { return nil }

func unlockFd(uintptr) {}

func acquireFileLock(fsys vfs.FS, path string) (io.Closer, error) { return fsys.Lock(path) }
