package cli

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"syscall"

	"github.com/quirelog/quire/status"
)

// explainPermission adds this process's user and the file's owner to a "permission denied" error. An operator
// cannot look those up in a container image without a shell. Other errors are returned unchanged.
func explainPermission(err error) error {
	var denied *fs.PathError
	readOnly := errors.Is(err, syscall.EROFS)
	if !errors.As(err, &denied) || !readOnly && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	path, info := nearestExisting(denied.Path)
	uid, gid, known := fileOwner(info)
	if !known {
		return err
	}
	name := ""
	if u, err := user.Current(); err == nil && u.Username != "" {
		name = " (" + u.Username + ")"
	}
	var coded *status.Error
	if !errors.As(withCode(err), &coded) {
		return err
	}
	err = status.New(coded.Code, "%s; the broker runs as user %d%s and group %d, and %s belongs to user %d and group %d, with mode %04o",
		coded.Message, os.Geteuid(), name, os.Getegid(), path, uid, gid, info.Mode().Perm())
	if readOnly {
		return withHint(err, "%s is on a read-only file system: mount a writable volume at the data directory, or choose another with --data; "+
			"under systemd, add ReadWritePaths=%[1]s to the section [Service] with `systemctl edit quire`", path)
	}
	return withHint(err, "give that user access to the broker's files, with `chown -R %d:%d` or, in Kubernetes, with fsGroup: %[2]d",
		os.Geteuid(), os.Getegid())
}

// nearestExisting returns path or its closest ancestor that this process can examine. info is nil if there is none.
func nearestExisting(path string) (_ string, info fs.FileInfo) {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	for {
		info, err := os.Stat(path)
		if err == nil || filepath.Dir(path) == path {
			return path, info
		}
		path = filepath.Dir(path)
	}
}
