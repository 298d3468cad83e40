package cli

import (
	"errors"
	"io/fs"
	"os"

	"github.com/quirelog/quire/status"
)

// requireBackupDir fails with the exit status for "not found" if a directory of backups does not exist. A mistyped path
// or a missing mount would otherwise look like a directory without backups.
func requireBackupDir(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return &cliError{
		err:  status.New(status.InvalidArgument, "the directory %s does not exist", path),
		exit: status.Lookup(status.TopicNotFound).Exit,
		hint: "check the path, and that its disk is mounted",
	}
}
