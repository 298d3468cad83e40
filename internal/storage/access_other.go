//go:build !unix

package storage

import "github.com/cockroachdb/pebble/v2/vfs"

// On non-Unix systems files inherit their permissions from the directory, so these methods do nothing.

func (*dataFS) inheritPermissions(vfs.File, bool) {}

func (*dataFS) chownToOwner(vfs.File) {}

func (*dataFS) restrict(vfs.File) {}
