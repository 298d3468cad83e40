//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package storage

import (
	"errors"
	"io"
	"runtime"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// lockFd takes an exclusive flock on fd. The lock belongs to the descriptor, so it also excludes other opens in
// this process. If the file system cannot lock directories, lockFd returns nil and only the LOCK file protects
// the store.
func lockFd(fd uintptr) error {
	for {
		switch err := unix.Flock(int(fd), unix.LOCK_EX|unix.LOCK_NB); {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EBADF), errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOLCK),
			errors.Is(err, unix.ENOSYS), errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.EOPNOTSUPP):
			return nil
		default:
			return err
		}
	}
}

func unlockFd(fd uintptr) { _ = unix.Flock(int(fd), unix.LOCK_UN) }

// acquireFileLock locks the LOCK file, to exclude older brokers that check nothing else. They use POSIX record
// locks, which belong to the process and are lost when it closes any descriptor of the file. On Linux it uses
// an open file description lock instead, which conflicts with POSIX locks but belongs to the descriptor.
func acquireFileLock(fsys vfs.FS, path string) (io.Closer, error) {
	if runtime.GOOS != "linux" {
		return fsys.Lock(path)
	}
	f, err := fsys.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	err = setLock(f.Fd(), ofdSetLock, unix.F_WRLCK)
	if errors.Is(err, unix.EINVAL) { // the kernel has no OFD locks
		err = setLock(f.Fd(), unix.F_SETLK, unix.F_WRLCK)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &lockedFile{f}, nil
}

// ofdSetLock is Linux's F_OFD_SETLK.
const ofdSetLock = 37

func setLock(fd uintptr, command int, kind int16) error {
	for {
		err := unix.FcntlFlock(fd, command, &unix.Flock_t{Type: kind, Whence: io.SeekStart})
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

type lockedFile struct{ f vfs.File }

func (h *lockedFile) Close() error {
	_ = setLock(h.f.Fd(), ofdSetLock, unix.F_UNLCK)
	return h.f.Close()
}
