package eventloop

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
)

// maxAcceptBackoff is the longest delay after a failed accept.
const maxAcceptBackoff = time.Second

// Accept passes each connection accepted from ln to the admit callback, and retries with backoff after
// temporary errors. After a failed accept, it returns nil if the given context is done, or the error if ln is
// closed.
func Accept(serving context.Context, ln net.Listener, log *slog.Logger, admit func(net.Conn)) error {
	var pause time.Duration
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			pause = 0
			admit(WrapTCP(nc))
		case serving.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			// The process has most likely run out of file descriptors. Existing connections keep working, and
			// some will eventually close.
			pause = backoff.Policy{Min: 5 * time.Millisecond, Max: maxAcceptBackoff}.Next(pause)
			log.Error("accept failed", "listener", ln.Addr().String(), "error", err, "retry_in", pause)
			tasks.Pause(serving, pause)
		}
	}
}
