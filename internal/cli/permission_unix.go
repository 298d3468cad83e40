//go:build unix

package cli

import (
	"io/fs"
	"syscall"
)

// fileOwner returns the user and group that own a file. info may be nil.
func fileOwner(info fs.FileInfo) (uid, gid uint32, known bool) {
	if info == nil {
		return 0, 0, false
	}
	stat, known := info.Sys().(*syscall.Stat_t)
	if !known {
		return 0, 0, false
	}
	return stat.Uid, stat.Gid, true
}
