package eventloop

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const hasSockets = true

// sysRead and sysWrite use recvfrom and sendto, which skip the generic file checks of read and write.

func sysRead(fd uintptr, b []byte) (int, error) {
	defer raceAfterRead(fd)
	return rawIO(unix.SYS_RECVFROM, fd, b, 0)
}

func sysWrite(fd uintptr, b []byte) (int, error) {
	raceBeforeWrite()
	return rawIO(unix.SYS_SENDTO, fd, b, unix.MSG_NOSIGNAL)
}

func rawIO(call, fd uintptr, b []byte, flags uintptr) (int, error) {
	n, _, errno := unix.RawSyscall6(call, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), flags, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
