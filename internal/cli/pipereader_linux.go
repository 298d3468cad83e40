package cli

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// pipeProbe returns a function that reports how many bytes in the pipe are unread and whether the reader has
// closed it. If bytes are unread, that function waits up to wait for the close. pipeProbe returns nil if file
// is not a pipe.
func pipeProbe(file *os.File) func(wait time.Duration) (left int, gone bool) {
	if info, err := file.Stat(); file == nil || err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return nil
	}
	conn, err := file.SyscallConn()
	if err != nil {
		return nil
	}
	return func(wait time.Duration) (left int, gone bool) {
		var err error
		unasked := conn.Control(func(fd uintptr) {
			if left, err = unix.IoctlGetInt(int(fd), unix.TIOCINQ); err != nil || left == 0 {
				return
			}
			// With no events requested, poll reports only that the read end was closed.
			fds, timeout := []unix.PollFd{{Fd: int32(fd)}}, unix.NsecToTimespec(wait.Nanoseconds())
			_, _ = unix.Ppoll(fds, &timeout, nil)
			if gone = fds[0].Revents&unix.POLLERR != 0; gone {
				left, err = unix.IoctlGetInt(int(fd), unix.TIOCINQ) // the reader may have drained the pipe before closing it
			}
		})
		if unasked != nil || err != nil {
			return 0, false
		}
		return left, gone
	}
}
