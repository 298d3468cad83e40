package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/quirelog/quire/internal/base/logqueue"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/status"
)

// serveLog writes a broker's output to stderr: the log, plus a few notices that operators and scripts rely on.
// With --log-format json, every line is a JSON object.
//
// All output goes through a queue, because the broker logs while it holds locks and must not wait for the reader of
// stderr. Flush the queue before exiting.
type serveLog struct {
	queue *logqueue.Queue
	// out takes the notices, which are kept even if log lines have filled the queue.
	out      io.Writer
	terminal bool
	json     bool
	log      *slog.Logger
	// listeners is the daemon's configuration, from which the web console's URL is derived.
	listeners daemon.Config
}

func newServeLog(out io.Writer, cfg *serveConfig) *serveLog {
	terminal := isTerminal(out)
	if cfg.logJSON {
		out = escapeIfTerminal(out)
	}
	queue := logqueue.New(out, func(dropped uint64) []byte {
		var line bytes.Buffer
		newLogger(&line, cfg.logJSON, slog.LevelWarn).
			Warn("dropped log lines because the output was stalled or failed", "node", cfg.node, "lines", dropped)
		return line.Bytes()
	})
	return &serveLog{
		queue: queue, out: queue.Reserved(), terminal: terminal,
		json: cfg.logJSON, log: newLogger(queue, cfg.logJSON, cfg.logLevel).With("node", cfg.node),
		listeners: daemon.Config{
			Listen: cfg.listen, HTTP: cfg.http, Redis: cfg.redis, Kafka: cfg.kafka,
			Secure: cfg.secure, Insecure: cfg.insecure, Advertise: cfg.advertise,
		},
	}
}

func newLogger(out io.Writer, json bool, level slog.Leveler) *slog.Logger {
	if json {
		return slog.New(slog.NewJSONHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: asText}))
	}
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level}))
}

// asText makes the JSON handler log a fmt.Stringer as its string, as the text handler does. Otherwise an ID
// would appear as an array of numbers.
func asText(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() != slog.KindAny {
		return a
	}
	if s, ok := a.Value.Any().(fmt.Stringer); ok {
		a.Value = slog.StringValue(s.String())
	}
	return a
}

// logAlways writes a JSON log line regardless of the configured log level.
func (l *serveLog) logAlways(level slog.Level, message string, attrs ...any) {
	newLogger(l.out, true, level).Log(context.Background(), level, message, attrs...)
}

// ready prints the console's URL and the addresses that the broker listens on. Scripts search for the line with the
// addresses, so the JSON form uses the same text as its message.
func (l *serveLog) ready(at daemon.Addresses) {
	line, attrs := "quire ready", []any{}
	for _, on := range []struct {
		name string
		addr net.Addr
	}{{"listen", at.Native}, {"http", at.HTTP}, {"redis", at.Redis}, {"kafka", at.Kafka}, {"kafka-external", at.KafkaExternal}} {
		if on.addr != nil {
			line, attrs = line+" "+on.name+"="+on.addr.String(), append(attrs, on.name, on.addr.String())
		}
	}
	if at.HTTP != nil {
		url := l.listeners.ConsoleURL(at.HTTP)
		if attrs = append(attrs, "console", url); !l.json {
			fmt.Fprintln(l.out, "web console: "+url)
		}
	}
	if l.json {
		l.logAlways(slog.LevelInfo, line, attrs...)
		return
	}
	fmt.Fprintln(l.out, line)
}

// adminFile is the file in the data directory that holds the first administrator's URL.
const adminFile = "admin-url"

// firstAdmin saves the first administrator's URL in a private file in the data directory, and returns a
// function that announces it. On a terminal with text logging, that function prints the URL and deletes the
// file; otherwise it prints only the path.
func (l *serveLog) firstAdmin(dir, url string) (func(), error) {
	path := filepath.Join(dir, adminFile)
	if err := os.WriteFile(path, []byte(url+"\n"), 0o600); err != nil {
		return nil, status.New(status.DataReadOnly, "save the first administrator's URL: %w", err)
	}
	return func() {
		if l.json {
			l.logAlways(slog.LevelWarn, "saved the first administrator's credential URL to a file", "file", path)
			return
		}
		if !l.terminal {
			fmt.Fprintf(l.out, "quire: saved the first administrator's credential URL; connect with: quire --addr @%s\n", path)
			return
		}
		fmt.Fprintf(l.out, "quire: the first administrator's credential URL is shown only once:\n\n    export QUIRE_ADDR='%s'\n\n", url)
		if !l.queue.Flush() {
			return // the terminal is stalled, so the file may be the only copy
		}
		_ = os.Remove(path) // best effort: read access to the directory already grants full access
	}, nil
}

// warnExposed prints a warning for each non-loopback address that --insecure leaves unprotected.
func (l *serveLog) warnExposed(addrs ...string) {
	const danger = "open to the network, without TLS or authentication: anyone who can reach it can read, write " +
		"and delete everything"
	for _, addr := range addrs {
		if private, err := node.IsLoopback(addr); err != nil || private {
			continue
		}
		if l.json {
			l.logAlways(slog.LevelWarn, addr+" is "+danger, "addr", addr)
			continue
		}
		what, then, _ := strings.Cut(danger, ": ")
		fmt.Fprintf(l.out, "quire: WARNING: %s is %s:\nquire: WARNING: %s\n", addr, what, then)
	}
}

// failed prints the broker's fatal error and marks it as printed, so that Main does not write to a stalled stderr.
func (l *serveLog) failed(err error) error {
	if err == nil {
		return nil
	}
	if !l.json {
		(&app{stderr: l.out}).printError(err)
		return &cliError{err: err, printed: true}
	}
	err = withCode(err)
	hint := status.Lookup(status.CodeOf(err)).Remedy()
	if own := (*cliError)(nil); errors.As(err, &own) && own.hint != "" {
		hint = own.hint
	}
	l.logAlways(slog.LevelError, err.Error(), "code", status.CodeOf(err), "hint", hint)
	return &cliError{err: err, printed: true}
}
