package cli

import (
	"errors"
	"io"
	"os"
	"syscall"

	"github.com/quirelog/quire/status"
)

// errPipe indicates that the reader of stdout closed the pipe, as head does. The command then exits silently.
var errPipe = errors.New("stdout was closed")

func isPipe(err error) bool { return errors.Is(err, errPipe) }

// stdoutWriter wraps stdout and translates its write errors, so that a closed pipe can be distinguished from
// other output errors, and both from network errors.
type stdoutWriter struct{ w io.Writer }

func (a *stdoutWriter) Write(p []byte) (int, error) {
	n, err := a.w.Write(p)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, syscall.EPIPE) || errors.Is(err, io.ErrClosedPipe):
		return n, errPipe
	}
	err = status.New(status.Internal, "write to stdout: %w", err)
	return n, withHint(err, "check the file or device that stdout is redirected to")
}

// fileOf returns the file underlying stdout, or nil if it is not a file.
func fileOf(stdout io.Writer) *os.File {
	if a, ok := stdout.(*stdoutWriter); ok {
		stdout = a.w
	}
	file, _ := stdout.(*os.File)
	return file
}
