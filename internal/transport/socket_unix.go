//go:build unix && (!linux || race)

package transport

import "syscall"

// Only Linux has system calls that may be made directly, and the race detector learns from these which read follows which
// write.

const hasSockets = true

func sysRead(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }

func sysWrite(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
