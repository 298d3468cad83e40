//go:build !unix

package segment

import "github.com/cockroachdb/pebble/v2/vfs"

// On non-Unix systems files inherit their permissions from the directory, so these methods do nothing.

func (*system) admit(vfs.File, bool) {}

func (*system) give(vfs.File) {}

func (*system) restrict(vfs.File) {}
