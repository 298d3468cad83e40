//go:build race

package eventloop

import "syscall"

// The race detector learns from syscall.Write and syscall.Read that a write to a socket happens before the read at the
// other end. Raw system calls bypass these functions, so empty calls to them report the same order.

func raceBeforeWrite() { _, _ = syscall.Write(-1, nil) }

func raceAfterRead(fd uintptr) { _, _ = syscall.Read(int(fd), nil) }
