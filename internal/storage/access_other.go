//go:build !unix

package storage

import (
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// On non-Unix systems files inherit their permissions from the directory, so these methods do nothing.

func (*dataFS) inheritPermissions(vfs.File, bool) {}

func (*dataFS) chownToOwner(vfs.File) {}

func (*dataFS) restrict(vfs.File) {}

// allocatedBytes returns 0, because the space that a file occupies is unknown.
func allocatedBytes(fs.FileInfo) int64 { return 0 }
