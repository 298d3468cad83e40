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

// allocatedBytes returns the size of a file, because these systems preallocate by writing.
func allocatedBytes(info fs.FileInfo) (bytes int64, known bool) { return info.Size(), true }
