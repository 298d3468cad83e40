package storage

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// dataFS wraps the file system of a data directory.
//
// It retries system calls that fail with EINTR. An interrupted call has had no effect; in particular, an
// interrupted sync leaves dirty pages dirty. The standard library retries its own calls, so only those that vfs
// makes directly are wrapped.
//
// It also gives new files no wider permissions than the data directory has.
type dataFS struct {
	vfs.FS
	// files is the permission mask for new files; 0 leaves their mode to the umask. uid and gid are the owner
	// for new files; a uid of 0 leaves the owner unchanged.
	files    fs.FileMode
	uid, gid int
}

// ignoringEINTR calls f until it returns something other than EINTR.
func ignoringEINTR(f func() error) error {
	for {
		if err := f(); err == nil || !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

func (s *dataFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return s.wrapWritable(s.FS.Create(name, c))
}

// MkdirAll creates a directory and sets its owner. It does not set the owner of missing parents, so callers
// should use MakeDir, which creates them one at a time.
func (s *dataFS) MkdirAll(dir string, perm fs.FileMode) error {
	_, missing := s.Stat(dir)
	err := s.FS.MkdirAll(dir, perm)
	if err != nil || s.uid == 0 || !errors.Is(missing, fs.ErrNotExist) {
		return err
	}
	d, err := s.OpenDir(dir)
	if err != nil {
		return err
	}
	s.chownToOwner(d)
	return d.Close()
}

func (s *dataFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return retryingFile{f}, nil
}

func (s *dataFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return s.wrapWritable(s.FS.OpenReadWrite(name, c, opts...))
}

// wrapWritable wraps a file opened for writing, and restricts its permissions if it is new.
func (s *dataFS) wrapWritable(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	s.restrict(f)
	return retryingFile{f}, nil
}

func (s *dataFS) GetDiskUsage(path string) (usage vfs.DiskUsage, err error) {
	err = ignoringEINTR(func() error {
		usage, err = s.FS.GetDiskUsage(path)
		return err
	})
	return usage, err
}

// retryingFile is a vfs.File that retries calls interrupted by a signal.
type retryingFile struct{ vfs.File }

func (r retryingFile) SyncData() error { return ignoringEINTR(r.File.SyncData) }

// Preallocate allocates disk space. For a real file, vfs does that only on Linux, and reports success elsewhere.
func (r retryingFile) Preallocate(off, n int64) error {
	if runtime.GOOS != "linux" && r.Fd() != vfs.InvalidFd {
		return allocateByWriting(r.File, off+n)
	}
	return ignoringEINTR(func() error { return r.File.Preallocate(off, n) })
}

// allocateByWriting extends f to at least the given size. It writes pseudorandom bytes, because a file system that
// compresses would store zeros without allocating space.
func allocateByWriting(f vfs.File, size int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	filler, buf := rand.NewChaCha8([32]byte{}), make([]byte, 256<<10)
	for at := info.Size(); at < size && err == nil; at += int64(len(buf)) {
		_, _ = filler.Read(buf) // never fails
		_, err = f.WriteAt(buf[:min(int64(len(buf)), size-at)], at)
	}
	return err
}
