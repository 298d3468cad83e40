// Package backup copies a cluster into a directory, and makes a cluster or a topic of it again. A backup
// has the bytes of the segments as the brokers store them, and one manifest with the catalog that
// they belong to. FORMAT.md draws the files.
//
// What always holds: a manifest is there only when all that it names is on stable storage, and whatever is
// read back is compared with the chain of checksums that the catalog has. A restored cluster has what one
// manifest says, or is none.
//
// internal/cli calls it.
package backup

import (
	"context"
	"errors"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// Dir is a directory with backups of one cluster.
type Dir struct {
	fs   vfs.FS
	path string
}

// In is a directory. Nothing has to be there yet.
func In(fsys vfs.FS, path string) *Dir { return &Dir{optionalDirSync{fsys}, path} }

const (
	manifestDir = "manifests"
	segmentDir  = "segments"
	lockFile    = "LOCK"
	tempSuffix  = ".tmp"
)

func (d *Dir) at(elem ...string) string {
	return d.fs.PathJoin(append([]string{d.path}, elem...)...)
}

// syncNames makes the names in a part of the directory durable.
func (d *Dir) syncNames(elem ...string) error { return syncDir(d.fs, d.at(elem...)) }

func syncDir(fsys vfs.FS, path string) error {
	dir, err := fsys.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// makeDir makes a directory and what is missing above it, durably.
func makeDir(fsys vfs.FS, path string) error { return segment.MakeDir(fsys, path, 0o700) }

// write calls f to fill a new file, which has its name once all is on stable storage.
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

// told gives the errors of the operating system a code that users know.
func told(doing string, err error) error {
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

// room refuses to begin what does not fit on the disk.
func room(fsys vfs.FS, path string, bytes uint64) error {
	usage, err := fsys.GetDiskUsage(path)
	if errors.Is(err, vfs.ErrUnsupported) {
		return nil
	}
	if err != nil {
		return err
	}
	if need := bytes + spareBytes; usage.AvailBytes < need {
		return status.New(status.DiskFull, "%s has %s free, and %s are needed", path, size(usage.AvailBytes), size(need))
	}
	return nil
}
