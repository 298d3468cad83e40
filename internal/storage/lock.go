package storage

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/status"
)

// lockDir locks the data directory for exclusive use by one store, creating it if necessary. It locks both the
// directory itself, which works under any path that leads to it, and the LOCK file, which is the only lock that
// early versions check.
func lockDir(fsys *dataFS, dir string) (io.Closer, error) {
	err := MakeDir(fsys, dir, privateDir)
	var d vfs.File
	if err == nil {
		d, err = fsys.OpenDir(dir)
	}
	if err != nil {
		return nil, lockError(err, status.DataReadOnly, "cannot create or open the data directory %s", dir)
	}
	if d.Fd() != vfs.InvalidFd {
		names, err := fsys.List(dir)
		fsys.inheritPermissions(d, err == nil && len(names) == 0)
	}
	lock, err := lockDirAndFile(fsys, d, fsys.PathJoin(dir, lockFile))
	if err != nil {
		return nil, lockError(err, status.DataLocked, "the data directory %s is in use by another broker or by quire doctor", dir)
	}
	return lock, nil
}

// privateDir is the mode of a new data directory. It is owner-only because it holds user data.
const privateDir = 0o700

// lockError wraps a failure to open or lock dir. It uses the status code that openError derives from the cause,
// and falls back to the given code.
func lockError(err error, code status.Code, format, dir string) error {
	if known := openError(dir, err); status.CodeOf(known) != status.Internal {
		return known
	}
	return status.New(code, format+": %w", dir, err)
}

// lockDirAndFile locks the open directory d and the file at path. It takes ownership of d and closes it on
// failure.
func lockDirAndFile(fsys vfs.FS, d vfs.File, path string) (io.Closer, error) {
	if d.Fd() == vfs.InvalidFd { // in-memory file system: the file lock is enough
		_ = d.Close()
		return fsys.Lock(path)
	}
	// Lock the directory first. A second store in this process must fail before it opens the LOCK file, because
	// closing that file could release the first store's lock.
	if err := lockFd(d.Fd()); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	file, err := acquireFileLock(fsys, path)
	if err != nil {
		return nil, errors.Join(err, (&lockedDir{d}).Close())
	}
	return closers{file, &lockedDir{d}}, nil
}

// lockedDir is a locked directory. Close unlocks it explicitly instead of relying on the last descriptor being
// closed, because a forked child briefly holds copies of all descriptors.
type lockedDir struct{ f vfs.File }

func (h *lockedDir) Close() error {
	unlockFd(h.f.Fd())
	return h.f.Close()
}

// closers is a list of io.Closers that are closed in order.
type closers []io.Closer

func (cs closers) Close() error {
	var all []error
	for _, c := range cs {
		all = append(all, c.Close())
	}
	return errors.Join(all...)
}
