package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/quirelog/quire/internal/node"
	"github.com/quirelog/quire/status"
)

// serveLog is what a broker says on stderr: its log, and some lines that people and scripts
// look for. In JSON all of it is objects.
type serveLog struct {
	out  io.Writer
	json bool
	log  *slog.Logger
}

func newServeLog(out io.Writer, cfg *serveConfig) *serveLog {
	options := slog.HandlerOptions{Level: cfg.logLevel}
	var handler slog.Handler = slog.NewTextHandler(out, &options)
	if cfg.logJSON {
		options.ReplaceAttr = asText
		handler = slog.NewJSONHandler(escapeIfTerminal(out), &options)
	}
	return &serveLog{out: out, json: cfg.logJSON, log: slog.New(handler).With("node", cfg.node)}
}

// asText has JSON show what has a text as that, as the text format does: an identity would be
// a list of numbers.
func asText(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() != slog.KindAny {
		return a
	}
	if s, ok := a.Value.Any().(fmt.Stringer); ok {
		a.Value = slog.StringValue(s.String())
	}
	return a
}

// said is a line of JSON that is wanted at every level.
func (l *serveLog) said(level slog.Level, message string, attrs ...any) {
	log := slog.New(slog.NewJSONHandler(escapeIfTerminal(l.out), &slog.HandlerOptions{Level: level, ReplaceAttr: asText}))
	log.Log(context.Background(), level, message, attrs...)
}

// ready says where the broker serves. Scripts look for the line, so that it is the message in JSON too.
func (l *serveLog) ready(native, http, redis net.Addr) {
	line, attrs := "quire ready", []any{}
	for _, on := range []struct {
		name string
		addr net.Addr
	}{{"listen", native}, {"http", http}, {"redis", redis}} {
		if on.addr != nil {
			line, attrs = line+" "+on.name+"="+on.addr.String(), append(attrs, on.name, on.addr.String())
		}
	}
	if l.json {
		l.said(slog.LevelInfo, line, attrs...)
		return
	}
	fmt.Fprintln(l.out, line)
}

// adminFile is where the first administrator's URL is kept until somebody has it.
const adminFile = "admin-url"

// firstAdmin keeps the URL with which the first administrator logs in: in a private file of the data directory, until
// a person has read it on a terminal.
func (l *serveLog) firstAdmin(dir, url string) (func(), error) {
	path := filepath.Join(dir, adminFile)
	if err := os.WriteFile(path, []byte(url+"\n"), 0o600); err != nil {
		return nil, status.New(status.DataReadOnly, "cannot keep the URL of the first administrator: %w", err)
	}
	return func() {
		if l.json {
			l.said(slog.LevelWarn, "the first administrator logs in with the URL in a file", "file", path)
			return
		}
		if !isTerminal(l.out) {
			fmt.Fprintf(l.out, "quire: the first administrator logs in with the URL in a file: quire --addr @%s\n", path)
			return
		}
		fmt.Fprintf(l.out, "quire: the first administrator logs in with this, which is shown only once:\n\n    export QUIRE_ADDR='%s'\n\n", url)
		_ = os.Remove(path) // whoever reads the directory may do everything anyway
	}, nil
}

// exposed says loudly what --insecure opens.
func (l *serveLog) exposed(addrs ...string) {
	const danger = "open to the network, without TLS or authentication: whoever reaches it can read, write and delete everything"
	for _, addr := range addrs {
		if private, err := node.IsLoopback(addr); err != nil || private {
			continue
		}
		if l.json {
			l.said(slog.LevelWarn, addr+" is "+danger, "addr", addr)
			continue
		}
		what, then, _ := strings.Cut(danger, ": ")
		fmt.Fprintf(l.out, "quire: WARNING: %s is %s:\nquire: WARNING: %s\n", addr, what, then)
	}
}

// failed says in JSON why the broker has ended; otherwise the command line does that.
func (l *serveLog) failed(err error) error {
	if err == nil || !l.json {
		return err
	}
	err = ours(err)
	hint := status.Lookup(status.CodeOf(err)).Do
	if own := (*cliError)(nil); errors.As(err, &own) && own.hint != "" {
		hint = own.hint
	}
	l.said(slog.LevelError, err.Error(), "code", status.CodeOf(err), "hint", hint)
	return &cliError{err: err, told: true}
}
