package delay

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Sleep blocks the calling thread in the kernel for at least d, as a slow system call does.
func Sleep(d time.Duration) {
	for due := time.Now().Add(d); d > 0; d = time.Until(due) {
		left := unix.NsecToTimespec(int64(d))
		_ = unix.Nanosleep(&left, nil) // a signal ends it early
	}
}

// timer lets one goroutine wait precisely, without occupying a thread.
type timer struct {
	fd   int
	file *os.File
}

func newTimer() (*timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &timer{fd, os.NewFile(uintptr(fd), "timerfd")}, nil
}

// waitUntil returns once due has passed. It sets two timers, because the runtime notices the kernel's promptly only
// while it is idle, and its own only while it is busy.
func (t *timer) waitUntil(due time.Time) {
	var expirations [8]byte
	for left := time.Until(due); left > 0; left = time.Until(due) {
		// If either call fails, the other timer still ends the read.
		_ = unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil)
		_ = t.file.SetReadDeadline(due)
		_, _ = t.file.Read(expirations[:])
	}
}

func (t *timer) close() { _ = t.file.Close() }
