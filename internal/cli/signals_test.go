package cli

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestHangupIsLoggedAndStopsOnlyOnTerminal(t *testing.T) {
	for _, onTerminal := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var log bytes.Buffer
			hangups := make(chan os.Signal)
			go handleHangups(ctx, hangups, slog.New(slog.NewTextHandler(&log, nil)), onTerminal, stop)
			hangups <- syscall.SIGHUP
			synctest.Wait()
			if stopped := ctx.Err() != nil; stopped != onTerminal || !strings.Contains(log.String(), "SIGHUP") {
				t.Errorf("on a terminal: %v, stopped: %v, log: %q", onTerminal, stopped, &log)
			}
		})
	}
}
