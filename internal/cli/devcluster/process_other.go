//go:build !unix

package devcluster

import (
	"os"
	"syscall"
)

// terminate is os.Kill, the only signal supported on this platform.
var terminate = os.Kill

func attributes() *syscall.SysProcAttr { return nil }
