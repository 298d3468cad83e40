package archive

import (
	"errors"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// optionalDirSync wraps a file system and ignores the error if syncing a directory is unsupported, as on some SMB and
// FUSE mounts. All other errors, and all errors from syncing a file, are still returned. It is only for backup
// directories: a broker's data directory needs the sync.
type optionalDirSync struct{ vfs.FS }

// OpenDir implements vfs.FS.
func (fsys optionalDirSync) OpenDir(name string) (vfs.File, error) {
	dir, err := fsys.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return optionalSyncDir{dir}, nil
}

type optionalSyncDir struct{ vfs.File }

// Sync implements vfs.File.
func (d optionalSyncDir) Sync() error {
	err := d.File.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
