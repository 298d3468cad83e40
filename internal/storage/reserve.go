package storage

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
)

// reserveFile is a preallocated file that protects a part of the reserve from other programs; see spaceMonitor. A write
// that finds the disk full deletes it, and creates it again from the space that is left.
//
// It is separate from the ballast because a program that keeps writing can take some space each time. That must never be the
// space that the store needs to start, or to delete a topic.
type reserveFile struct {
	fs   vfs.FS
	path string
	// ballast has the first claim on free space. Its lock is taken before mu.
	ballast *ballast
	// base is the part of the file that counts as free space, so that it is allocated however small the disk is. Any more is
	// allocated only while headroom bytes stay free.
	base, headroom int64

	mu chanMutex // guards the fields below
	// target is the size that the file should have, held is the space that it has, and peak is the most that it has had.
	target, held, peak int64
	// loans is the number of writes that are using the space.
	loans int
}

func newReserveFile(fs vfs.FS, path string, minFree int64, b *ballast) *reserveFile {
	return &reserveFile{fs: fs, path: path, ballast: b, base: minFree / 2, headroom: 2 * minFree, mu: make(chanMutex, 1)}
}

// lock takes the locks of the ballast and of r.
func (r *reserveFile) lock() (unlock func()) {
	r.ballast.mu.lock()
	r.mu.lock()
	return func() {
		r.mu.unlock()
		r.ballast.mu.unlock()
	}
}

// detect adopts the file of an earlier run, or deletes it if its size cannot be determined.
func (r *reserveFile) detect() {
	info, err := r.fs.Stat(r.path)
	if err != nil {
		return
	}
	if r.held, _ = allocatedBytes(info); r.held == 0 {
		_ = r.fs.Remove(r.path) // if it stays, it is allocated again
	}
	r.target, r.peak = r.held, r.held
}

// resize sets the target size and allocates as much of it as possible. Shrinking the file means deleting it for a moment, so
// that is done only for a substantial gain.
func (r *reserveFile) resize(target int64) error {
	defer r.lock()()
	r.target = max(target, r.base)
	if r.peak = min(r.peak, r.target); r.held > r.target+r.base/2 {
		r.remove()
	}
	return r.fill()
}

// restore regains the space that appends have used, as far as it is free again.
func (r *reserveFile) restore() error {
	defer r.lock()()
	return r.fill()
}

// lend frees the file's space until reclaim is called, and reports whether there was any.
func (r *reserveFile) lend() bool {
	r.mu.lock()
	defer r.mu.unlock()
	if r.loans == 0 && !r.remove() {
		return false
	}
	r.loans++
	return true
}

// reclaim ends a loan.
func (r *reserveFile) reclaim() error {
	defer r.lock()()
	r.loans--
	return r.fill()
}

// remove deletes the file and reports whether that freed any space. The caller must hold r.mu.
func (r *reserveFile) remove() bool {
	if r.held == 0 || r.fs.Remove(r.path) != nil {
		return false
	}
	r.held = 0
	return true
}

// fill grows the file toward its target. The caller must hold both locks.
func (r *reserveFile) fill() error {
	if r.loans > 0 || r.held >= r.target {
		return nil
	}
	usage, err := r.fs.GetDiskUsage(r.fs.PathDir(r.path))
	if err != nil {
		return nil // the store does not monitor such a disk either
	}
	all := r.held + int64(min(usage.AvailBytes, unlimited))
	if r.ballast.released {
		all -= r.ballast.size
	}
	size := min(max(r.base, r.peak, all-r.headroom), r.target, all)
	for ; size > r.held; size -= max(size/16, blockSize) {
		if err = r.allocate(size); !syserr.IsNoSpace(err) {
			break
		}
	}
	if err == nil || syserr.IsNoSpace(err) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return fmt.Errorf("reserve disk space: %w", err)
}

// allocate preallocates the file to size bytes, and records how much space it then has. That can differ: a failed call may keep
// some, and not every file system really preallocates.
func (r *reserveFile) allocate(size int64) error {
	f, err := r.fs.OpenReadWrite(r.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = f.Preallocate(0, size); err == nil {
		r.held = size
	}
	if info, err := f.Stat(); err == nil {
		if bytes, known := allocatedBytes(info); known {
			r.held = bytes
		}
	}
	r.peak = max(r.peak, min(r.held, r.target))
	return errors.Join(err, f.Close())
}

// withReserve calls write. If the disk is full, it frees the reserve file and retries.
func (s *Store) withReserve(write func() error) error {
	err := write()
	if syserr.IsNoSpace(err) && !isSyncError(err) && s.reserve != nil && s.reserve.lend() {
		err = write()
		s.logReserveError(s.reserve.reclaim())
	}
	return err
}
