// Package backup copies a cluster to a directory, and restores a whole cluster or single topics from it. A
// backup consists of the segments' bytes, as the brokers store them, and a manifest with the matching catalog.
// FORMAT.md describes the files.
//
// A manifest is written only after everything that it references is durable. All data that is read back is
// verified against the checksum chain in the catalog. A cluster restore is atomic: the data directory either
// matches one manifest or cannot be opened.
package backup

import (
	"context"
	"errors"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Dir is a directory that holds the backups of one cluster.
type Dir struct {
	fs   vfs.FS
	path string
}

// NewDir returns the backup directory at path, which need not exist yet.
func NewDir(fsys vfs.FS, path string) *Dir { return &Dir{optionalDirSync{fsys}, path} }

const (
	manifestDir = "manifests"
	segmentDir  = "segments"
	lockFile    = "LOCK"
	tempSuffix  = ".tmp"
)

func (d *Dir) at(elem ...string) string {
	return d.fs.PathJoin(append([]string{d.path}, elem...)...)
}

// syncNames syncs a subdirectory, making its entries durable.
func (d *Dir) syncNames(elem ...string) error { return syncDir(d.fs, d.at(elem...)) }

func syncDir(fsys vfs.FS, path string) error {
	dir, err := fsys.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// makeDir durably creates a directory and any missing parents.
func makeDir(fsys vfs.FS, path string) error { return storage.MakeDir(fsys, path, 0o700) }

// write creates a file atomically: f fills a temporary file, which is synced and then renamed to name.
func (d *Dir) write(dir, name string, f func(vfs.File) error) error {
	temp := d.at(dir, name+tempSuffix)
	file, err := d.fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = f(file); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = d.fs.Rename(temp, d.at(dir, name))
	}
	if err != nil {
		return errors.Join(err, ignoreMissing(d.fs.Remove(temp)))
	}
	return d.syncNames(dir)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// wrapOSError converts an operating system error to a status error whose message starts with a description of
// the failed action. Errors that already have a code are returned unchanged.
func wrapOSError(doing string, err error) error {
	switch {
	case err == nil:
		return nil
	case status.CodeOf(err) != status.Internal, errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return status.New(status.DiskFull, "%s: the disk is full: %w", doing, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return status.New(status.DataReadOnly, "%s: %w", doing, err)
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrExist), errors.Is(err, syscall.ENOTDIR):
		return status.New(status.InvalidArgument, "%s: %w", doing, err)
	}
	return status.New(status.Internal, "%s: %w", doing, err)
}

// checkFreeSpace returns an error unless the disk at path has room for the given number of bytes plus
// reservedBytes.
func checkFreeSpace(fsys vfs.FS, path string, bytes uint64) error {
	usage, err := fsys.GetDiskUsage(path)
	if errors.Is(err, vfs.ErrUnsupported) {
		return nil
	}
	if err != nil {
		return err
	}
	if need := bytes + reservedBytes; usage.AvailBytes < need {
		return status.New(status.DiskFull, "%s has %s free, but %s are needed", path, formatBytes(usage.AvailBytes), formatBytes(need))
	}
	return nil
}
