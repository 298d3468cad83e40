//go:build unix && !linux

package eventloop

import "syscall"

// This variant uses syscall.Read and syscall.Write. Only Linux supports raw system calls.

const hasSockets = true

func sysRead(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }

func sysWrite(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
