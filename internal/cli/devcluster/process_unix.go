//go:build unix && !linux

package devcluster

import "syscall"

const terminate = syscall.SIGTERM

// attributes puts the child in its own process group, so that Ctrl-C reaches only the parent, which then stops
// it.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
