package cli

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

// interruptible returns a context that is canceled by the first SIGINT or SIGTERM. The default handlers are
// then restored, so that a second signal kills a process that is slow to shut down.
func interruptible(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(parent, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// notifyHangup returns a channel that receives SIGHUP, and a function that restores the default. The signal stays
// ignored in a process that was started with nohup.
func notifyHangup() (<-chan os.Signal, func()) {
	hangups := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(hangups, syscall.SIGHUP)
	}
	return hangups, func() { signal.Stop(hangups) }
}

// handleHangups handles SIGHUP until ctx ends. A broker on a terminal stops cleanly, because the terminal was closed.
// Elsewhere the signal asks for a reload or comes from log rotation, and must not cause an outage.
func handleHangups(ctx context.Context, hangups <-chan os.Signal, log *slog.Logger, onTerminal bool, stop func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangups:
		}
		if onTerminal {
			log.Info("received SIGHUP on a terminal")
			stop()
			return
		}
		log.Warn("ignoring SIGHUP: settings are read only at startup, and certificate files are reloaded automatically")
	}
}
