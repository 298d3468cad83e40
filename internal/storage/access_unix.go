//go:build unix

package storage

import (
	"io/fs"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// inheritPermissions records the mode and owner of the open data directory d, so that new files are accessible
// to the same users as the directory. An empty directory was probably created without regard to its mode, so it
// is first made private to its owner, unless the sticky or setgid bit shows that it is shared on purpose.
func (s *dataFS) inheritPermissions(d vfs.File, empty bool) {
	info, err := d.Stat()
	if err != nil {
		return
	}
	mode := info.Mode()
	if empty && mode&(fs.ModeSticky|fs.ModeSetgid) == 0 && syscall.Fchmod(int(d.Fd()), privateDir) == nil {
		mode = privateDir
	}
	s.files = mode & 0o666
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 {
		s.uid, s.gid = int(owner.Uid), int(owner.Gid)
	}
}

// chownToOwner transfers a new file or directory to the owner of the data directory, so that the broker's user
// can still open it. It acts only when the process runs as root, for example during an offline repair.
func (s *dataFS) chownToOwner(f vfs.File) {
	if s.uid != 0 {
		_ = syscall.Fchown(int(f.Fd()), s.uid, s.gid)
	}
}

// restrict removes from a new, empty file the permission bits that the data directory does not grant, and sets
// its owner.
func (s *dataFS) restrict(f vfs.File) {
	if s.files == 0 {
		return // in-memory file system
	}
	info, err := f.Stat()
	if err != nil || info.Size() > 0 {
		return
	}
	// A failed chmod is ignored: the directory's mode still keeps other users out.
	if mode := info.Mode().Perm(); mode&^s.files != 0 {
		_ = syscall.Fchmod(int(f.Fd()), uint32(mode&s.files))
	}
	s.chownToOwner(f)
}

// allocatedBytes returns the disk space that a file occupies, including preallocated space, and whether that is known.
func allocatedBytes(info fs.FileInfo) (bytes int64, known bool) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int64(stat.Blocks) * 512, true
	}
	return 0, false
}
