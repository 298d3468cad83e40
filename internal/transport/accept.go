package transport

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/quirelog/quire/internal/tasks"
)

// acceptPause is the longest pause after a failed accept.
const acceptPause = time.Second

// Accept hands the connections of ln to admit until serving ends, and then returns nil, or until ln fails for good.
func Accept(serving context.Context, ln net.Listener, log *slog.Logger, admit func(net.Conn)) error {
	var pause time.Duration
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			pause = 0
			admit(Fast(nc))
		case serving.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			// The process has no file descriptors left, most likely. Connections that stand go on, and some of them
			// will end.
			pause = min(max(2*pause, 5*time.Millisecond), acceptPause)
			log.Error("accept failed", "listener", ln.Addr().String(), "error", err, "retry_in", pause)
			tasks.Pause(serving, pause)
		}
	}
}
