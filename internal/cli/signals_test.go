package cli

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/spf13/pflag"
)

func TestHangupReloadsUnlessTerminalIsClosed(t *testing.T) {
	for _, closed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			hangups, reloaded := make(chan os.Signal), false
			go handleHangups(ctx, hangups, slog.New(slog.DiscardHandler), func() bool { return closed }, func() { reloaded = true }, stop)
			hangups <- syscall.SIGHUP
			synctest.Wait()
			if stopped := ctx.Err() != nil; stopped != closed || reloaded == closed {
				t.Errorf("terminal closed: %v, stopped: %v, reloaded: %v", closed, stopped, reloaded)
			}
		})
	}
}

func TestReloadAppliesLevelAndNamesOtherChanges(t *testing.T) {
	path := filepath.Join(t.TempDir(), "quire.yaml")
	write := func(content string) {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	addSettingFlags(flags)
	a := &app{environ: []string{"QUIRE_CONFIG=" + path, "QUIRE_NODE=n1"}}
	var log bytes.Buffer
	r := &reloader{merge: func() (mergedSettings, error) { return a.mergeSettings(flags) }, level: new(slog.LevelVar), certificates: make(chan struct{}, 1)}
	r.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: r.level}))
	write("memory: 1GiB\n")
	var err error
	if r.started, err = r.merge(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		file  string
		level slog.Level
		want  string
	}{
		{"memory: 1GiB\nlog-level: debug\n", slog.LevelDebug, "log_level=debug\n"},
		{"log-level: loud\n", slog.LevelDebug, "keeping the current settings"},
		{"log-levle: info\n", slog.LevelDebug, "unknown key"},
		{"log-level: error\nredis: :6379\nnode: overridden\n", slog.LevelError, `need a restart" settings=redis,memory` + "\n"},
	} {
		write(c.file)
		log.Reset()
		r.reload()
		if r.level.Level() != c.level || !strings.Contains(log.String(), c.want) || len(r.certificates) != 1 {
			t.Fatalf("%q: level %v, %d certificate reloads, log %q; want level %v and %q", c.file, r.level, len(r.certificates), &log, c.level, c.want)
		}
		<-r.certificates
	}
}
