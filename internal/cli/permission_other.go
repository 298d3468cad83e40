//go:build !unix

package cli

import "io/fs"

// fileOwner reports that files have no numeric owner on this system.
func fileOwner(fs.FileInfo) (uid, gid uint32, known bool) { return 0, 0, false }
