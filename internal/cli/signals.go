package cli

import (
	"context"
	"io"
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

// notifyHangup returns a channel that receives SIGHUP, a function that reports whether the process has lost the
// terminal at out, and a function that restores the default handling. A process that was started with nohup is meant to
// outlive its terminal, so it never reports the loss.
func notifyHangup(out io.Writer) (hangups <-chan os.Signal, terminalClosed func() bool, stop func()) {
	attached := isTerminal(out) && !signal.Ignored(syscall.SIGHUP)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	// After a hangup, the terminal's file descriptor no longer behaves as a terminal.
	return signals, func() bool { return attached && !isTerminal(out) }, func() { signal.Stop(signals) }
}

// handleHangups calls reload for each SIGHUP until ctx ends. The kernel also sends SIGHUP when the process's
// terminal is closed. In that case the broker stops, because it would otherwise hold its ports with no visible
// log.
func handleHangups(ctx context.Context, hangups <-chan os.Signal, log *slog.Logger, terminalClosed func() bool, reload, stop func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangups:
		}
		if terminalClosed() {
			log.Info("the terminal was closed")
			stop()
			return
		}
		reload()
	}
}
