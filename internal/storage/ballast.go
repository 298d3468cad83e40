package storage

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
)

// ballast is a preallocated file that reserves disk space for use when the disk is full (D6). Its target size
// is the journal's capacity plus a margin, because crash recovery may have to copy the whole journal to the
// segment files.
//
// The file is deleted to make space for journal replay, deferred writes, the manifest and critical segments such as the
// catalog's log. The remaining space is reserved again immediately, before another program can take it, because
// the next startup needs some too.
type ballast struct {
	fs   vfs.FS
	path string
	// min is the disk space that must stay free in addition to the space that this file reserves. The reserve
	// field is the amount by which the file's target size exceeds the journal's capacity; a negative value
	// disables the file.
	min, reserve int64

	mu chanMutex // guards reserve and the fields below
	// size is the target size and held is the space known to be allocated. The file can exist with no space
	// allocated, for example in a copy of the data directory.
	size, held int64
	exists     bool
	// released is set when the file has been deleted and its space has not been reserved again.
	released bool
	// lent is set while a group commit uses the reserved space. The file is not recreated until that commit
	// ends.
	lent bool
	// complete is set while the file has its target size. It may be read without mu.
	complete atomic.Bool
}

func newBallast(fs vfs.FS, path string, minFree, reserve int64) *ballast {
	return &ballast{fs: fs, path: path, min: max(minFree, 0), reserve: reserve, mu: make(chanMutex, 1)}
}

// detect records whether an earlier run left a ballast file, which reserves space for when the disk is full.
func (b *ballast) detect() {
	_, err := b.fs.Stat(b.path)
	b.exists = err == nil
}

// resize sets how much emergency disk space to reserve for a journal of the given capacity, and tries to
// allocate it. It returns true if all of it is allocated or the reservation is disabled.
func (b *ballast) resize(journal int64) (bool, error) {
	b.mu.lock()
	defer b.mu.unlock()
	b.size = journal + b.reserve
	err := b.fill()
	return b.reserve < 0 || b.held >= b.size, err
}

// restore grows the file that reserves emergency disk space back to its target size, as far as free space
// allows.
func (b *ballast) restore() error {
	b.mu.lock()
	defer b.mu.unlock()
	return b.fill()
}

// minBallastBytes is the smallest useful amount of reserved disk space: enough to write the next manifest.
const minBallastBytes = 64 << 10

// fill grows the file that reserves emergency disk space toward its target size. It normally leaves twice
// Config.MinFreeBytes for other writes. It always tries to reserve a small amount, without which the store
// could not be opened on a full disk. The caller must hold b.mu.
func (b *ballast) fill() error {
	defer func() { b.complete.Store(b.reserve >= 0 && b.held >= b.size) }()
	if b.reserve < 0 || b.lent || b.held >= b.size {
		return nil
	}
	usage, err := b.fs.GetDiskUsage(b.fs.PathDir(b.path))
	if err != nil {
		return fmt.Errorf("reserve disk space: %w", err)
	}
	free := int64(min(usage.AvailBytes, 1<<62))
	size := b.held + free - 2*b.min
	if b.released {
		size = free // reserve all free space, which came from deleting this file
	}
	size = min(max(size, b.held, min(free/4, 16*minBallastBytes)), b.size)
	for ; size >= minBallastBytes && size > b.held; size -= max(size/8, minBallastBytes) {
		if err = b.allocate(size); err == nil {
			b.held, b.exists, b.released = size, true, false
			return nil
		}
		if errors.Is(err, errors.ErrUnsupported) {
			b.reserve = -1 // the file system cannot preallocate
		}
		if !syserr.IsNoSpace(err) {
			return fmt.Errorf("reserve disk space: %w", err)
		}
	}
	return nil
}

// allocate preallocates the file to size bytes. Space that is already allocated is kept if it fails.
func (b *ballast) allocate(size int64) error {
	f, err := b.fs.OpenReadWrite(b.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	err = f.Preallocate(0, size)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil && b.held == 0 && !b.exists {
		_ = b.fs.Remove(b.path) // it may be partly allocated
	}
	return err
}

// release frees the reserved disk space by deleting the file that holds it, until restore is called. It reports
// whether there was a file to delete.
func (b *ballast) release() bool {
	b.mu.lock()
	defer b.mu.unlock()
	return b.remove()
}

// lend frees the reserved disk space so that one group commit can use it. The space is not reserved again until
// reclaim is called.
func (b *ballast) lend() bool {
	b.mu.lock()
	defer b.mu.unlock()
	if !b.remove() {
		return false
	}
	b.lent = true
	return true
}

// reclaim reserves the emergency disk space again after a group commit has used it (see lend), as far as free
// space allows.
func (b *ballast) reclaim() error {
	b.mu.lock()
	defer b.mu.unlock()
	b.lent = false
	return b.fill()
}

// remove deletes the file that reserves disk space, and reports whether it did. The caller must hold b.mu.
func (b *ballast) remove() bool {
	if !b.exists || b.fs.Remove(b.path) != nil {
		return false
	}
	b.exists, b.held, b.released = false, 0, true
	b.complete.Store(false)
	return true
}
