package cli

import (
	"context"
	"time"
)

// pipeReader tracks the progress of the process that reads stdout through a pipe. The zero value treats all
// output as read.
type pipeReader struct {
	// unread is the function returned by [pipeProbe], or nil if stdout cannot be probed.
	unread func(wait time.Duration) (left int, gone bool)
	// idleTimeout is how long to wait for a reader that makes no progress, or 0 to wait forever.
	idleTimeout time.Duration
	// left is the number of unread bytes when the last wait timed out. It is reset once the pipe is empty.
	left int
}

// readerIdleTimeout is how long a command without --follow waits for an idle pipe reader. Waiting forever would
// deadlock with a parent process that reads the output only after its child exits.
const readerIdleTimeout = 3 * time.Second

// writeAndWait calls write and waits until the pipe is empty or the reader is considered idle. It returns
// errPipe if the reader closes the pipe first.
func (r *pipeReader) writeAndWait(ctx context.Context, write func() error) error {
	if r.unread == nil {
		return write()
	}
	idle := false
	if r.left > 0 {
		left, _ := r.unread(0)
		idle = left >= r.left // no progress since the last timeout
	}
	if err := write(); err != nil {
		return err
	}
	const longest = 50 * time.Millisecond
	least, since := 0, time.Now()
	for wait := 50 * time.Microsecond; ; wait = min(2*wait, longest) {
		left, gone := r.unread(wait)
		if least == 0 || left < least {
			least, since = left, time.Now()
		}
		switch {
		case left == 0:
			r.left = 0
			return nil
		case gone:
			return errPipe
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case idle || r.idleTimeout > 0 && time.Since(since) >= r.idleTimeout:
			r.left = left
			return nil
		}
	}
}
