package storage

import (
	"errors"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/status"
)

// StandbyDir is the subdirectory of a data directory in which a standby keeps its own files.
const StandbyDir = "standby"

// StandbyFile is the file in StandbyDir that holds the standby's state.
const StandbyFile = "state.json"

// IsStandby reports whether dir belongs to a standby whose promotion has not completed.
func IsStandby(fsys vfs.FS, dir string) bool {
	if _, err := fsys.Stat(fsys.PathJoin(dir, StandbyDir, StandbyFile)); err != nil {
		return false
	}
	_, err := fsys.Stat(fsys.PathJoin(dir, storeFile))
	return errors.Is(err, fs.ErrNotExist)
}

// StandbyError returns the error for any other use of such a directory.
func StandbyError(dir string) error {
	return status.New(status.InvalidArgument,
		"%s is a standby that has not been promoted: stop its follower and run `quire standby promote --data %[1]s`, or choose another directory", dir)
}
