package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// directory implements medium by storing a repository's files in a file system.
type directory struct {
	fs   vfs.FS
	path string
}

// InDirectory returns the repository at path, which need not exist yet.
func InDirectory(fsys vfs.FS, path string) *Repository {
	return &Repository{files: &directory{optionalDirSync{fsys}, path}}
}

const (
	lockFile   = "LOCK"
	tempSuffix = ".tmp"
)

func (d *directory) locate(elem ...string) string {
	if len(elem) == 0 {
		return d.path
	}
	return d.fs.PathJoin(append([]string{d.path}, elem...)...)
}

func (d *directory) list(_ context.Context, dir string) ([]string, error) {
	names, err := d.fs.List(d.locate(dir))
	return names, ignoreMissing(err)
}

func (d *directory) readFile(_ context.Context, dir, name string) ([]byte, error) {
	f, err := d.fs.Open(d.locate(dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxManifest+1))
	if err == nil && len(b) > maxManifest {
		err = errTooLarge(d.locate(dir, name))
	}
	return b, err
}

func (d *directory) writeFile(_ context.Context, dir, name string, data []byte) error {
	return d.replace(dir, name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// replace writes and syncs a temporary file, and then renames it.
func (d *directory) replace(dir, name string, write func(io.Writer) error) error {
	temp := d.locate(dir, name+tempSuffix)
	file, err := d.fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = write(file); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = d.fs.Rename(temp, d.locate(dir, name))
	}
	if err != nil {
		return errors.Join(err, ignoreMissing(d.fs.Remove(temp)))
	}
	return d.sync(dir)
}

func (d *directory) remove(_ context.Context, dir, name string) error {
	return ignoreMissing(d.fs.Remove(d.locate(dir, name)))
}

func (d *directory) sync(dir string) error { return syncDir(d.fs, d.locate(dir)) }

func (d *directory) parallelism() int { return 1 }

// openSegment implements medium. Besides whole segment files, it reads pieces, which exist if the directory was copied
// from a bucket.
func (d *directory) openSegment(_ context.Context, g storedSegment, _ bool) (io.ReadCloser, string, error) {
	path := d.locate(segmentDir, segmentName(g.ID))
	switch {
	case g.tiered:
		return nil, "", status.New(status.InvalidArgument, "%s holds a recovery manifest, which needs its bucket: use `quire bucket recover`", d.path)
	case len(g.pieces) > 0:
		var extents []extent
		for _, p := range g.pieces {
			extents = append(extents, extent{key: p.name(g.ID), size: p.size})
		}
		return &fileSequence{dir: d, extents: skipBytes(extents, g.skip)}, d.locate(segmentDir, pieceDir(g.ID)), nil
	}
	file, err := d.openAt(path, g.skip)
	return file, path, err
}

// openAt opens a file for reading from an offset on.
func (d *directory) openAt(path string, offset uint64) (io.ReadCloser, error) {
	file, err := d.fs.Open(path)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(file, int64(offset), math.MaxInt64-int64(offset)), file}, nil
}

// fileSequence reads files in segmentDir one after the other.
type fileSequence struct {
	dir     *directory
	extents []extent
	current io.ReadCloser
}

func (s *fileSequence) Read(p []byte) (n int, err error) {
	if s.current == nil {
		if len(s.extents) == 0 {
			return 0, io.EOF
		}
		file, err := s.dir.openAt(s.dir.locate(segmentDir, s.extents[0].key), s.extents[0].offset)
		if err != nil {
			return 0, err
		}
		s.current, s.extents = file, s.extents[1:]
	}
	if n, err = s.current.Read(p); errors.Is(err, io.EOF) {
		err = s.Close()
	}
	return n, err
}

func (s *fileSequence) Close() (err error) {
	if s.current != nil {
		err = s.current.Close()
	}
	s.current = nil
	return err
}

func (d *directory) acquire(_ context.Context, dir string, _ func()) (lock, error) {
	if err := makeDir(d.fs, d.locate(dir)); err != nil {
		return nil, err
	}
	held, err := d.fs.Lock(d.locate(dir, lockFile))
	if err != nil {
		return nil, lockedError{err}
	}
	return fileLock{held}, nil
}

// fileLock is an operating system file lock. A running process cannot lose it, so check always succeeds.
type fileLock struct{ io.Closer }

func (fileLock) check(context.Context) error { return nil }

// lockedError means that another process holds a lock.
type lockedError struct{ error }

func syncDir(fsys vfs.FS, path string) error {
	dir, err := fsys.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// makeDir durably creates a directory and any missing parents.
func makeDir(fsys vfs.FS, path string) error { return storage.MakeDir(fsys, path, 0o700) }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// WrapOSError converts an operating system error to a status error whose message starts with a description of
// the failed action. Errors that already have a code are returned unchanged.
func WrapOSError(doing string, err error) error {
	switch {
	case err == nil:
		return nil
	case status.CodeOf(err) != status.Internal, errors.Is(err, context.Canceled):
		return err
	case syserr.IsNoSpace(err):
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

// formatBytes formats a byte count with a binary unit, such as "1.5 MiB".
func formatBytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	v, units := float64(n), "KMGTPE"
	i := -1
	for ; v >= unit && i < len(units)-1; i++ {
		v /= unit
	}
	return fmt.Sprintf("%.1f %ciB", v, units[i])
}
