//go:build unix

package storage

import (
	"math"
	"syscall"
)

// ProcessFiles returns the number of file descriptors, including sockets, that the process may have open. The
// Go runtime has already raised the soft limit as far as it can.
func ProcessFiles() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return minProcessFiles
	}
	return int(min(uint64(l.Cur), math.MaxInt32))
}

// minProcessFiles is a descriptor limit that every system supports.
const minProcessFiles = 256
