package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// getenv returns a variable from the environment passed to Main, or fallback if it is unset or empty.
func (a *app) getenv(name, fallback string) string {
	for _, pair := range a.environ {
		if k, v, ok := strings.Cut(pair, "="); ok && k == name && v != "" {
			return v
		}
	}
	return fallback
}

// address returns the broker's address or URL. A URL that contains a token is accepted only from the
// environment or a file, because command-line arguments are visible to all users of the host.
func (a *app) address() (string, error) {
	if !strings.HasPrefix(a.addr, "@") {
		if a.addr != a.fromEnvironment && strings.HasPrefix(a.addr, tlsconf.Scheme) && strings.Contains(a.addr, "@") {
			return "", withHint(usage("--addr contains a token, which other users of this host can now see: revoke it"),
				"put the URL in QUIRE_ADDR, or in a private file and use --addr @FILE")
		}
		return a.addr, nil
	}
	return expandFileArg(a.addr)
}

// expandFileArg returns the trimmed contents of FILE if text has the form @FILE, and otherwise text itself.
func expandFileArg(text string) (string, error) {
	path, file := strings.CutPrefix(text, "@")
	if !file {
		return text, nil
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return "", usage("cannot read the file given as @FILE: %w", err)
	}
	if text = strings.TrimSpace(string(content)); text == "" {
		return "", usage("the file %s is empty; it must contain an address, a URL or a token", path)
	}
	return text, nil
}

// dial connects to the broker. Later reconnects are limited by --timeout.
func (a *app) dial(ctx context.Context) (*client.Client, error) {
	return a.connect(ctx, client.WithReconnectTimeout(a.timeout))
}

// dialFor is like dial, but if follow is set, the client reconnects indefinitely once the first connection has
// succeeded.
func (a *app) dialFor(ctx context.Context, follow bool) (*client.Client, error) {
	if follow {
		return a.connect(ctx)
	}
	return a.dial(ctx)
}

func (a *app) connect(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	addr, err := a.address()
	if err != nil {
		return nil, err
	}
	if token := a.getenv("QUIRE_TOKEN", ""); token != "" {
		opts = append(opts, client.WithToken(func(context.Context) (string, error) { return expandFileArg(token) }))
	}
	switch routing := a.getenv("QUIRE_ROUTING", "on"); routing {
	case "off":
		opts = append(opts, client.WithoutRouting())
	case "on":
	default:
		return nil, usage("QUIRE_ROUTING must be on or off, got %q", routing)
	}
	c, err := client.Dial(ctx, addr, append(opts, client.OnShortDuplicateWindow(a.warnShortWindow()),
		client.OnDuplicates(func(_ string, records int) { a.duplicates.Add(uint64(records)) }),
		client.WithName("quire/"+buildVersion().Version), client.WithDialTimeout(a.timeout))...)
	if status.CodeOf(err) == status.Unavailable {
		err = withHint(err, "start a broker with `quire serve`, or set another address with --addr or QUIRE_ADDR")
	}
	return c, err
}

// withClient connects to the broker and calls request. --timeout applies to each of the two steps.
func (a *app) withClient(ctx context.Context, request func(context.Context, *client.Client) error) error {
	return a.withClientWait(ctx, 0, request)
}

// withClientWait is like withClient, but extends the timeout by wait for a long poll.
func (a *app) withClientWait(ctx context.Context, wait time.Duration, request func(context.Context, *client.Client) error) error {
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	limited, cancel := context.WithTimeout(ctx, a.timeout+wait)
	defer cancel()
	return request(limited, c)
}

// runUntilInterrupt connects to the broker and calls request without a timeout. An interrupt is not an error.
func (a *app) runUntilInterrupt(ctx context.Context, request func(context.Context, *client.Client) error) error {
	c, err := a.dialFor(ctx, true)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := request(ctx, c); ctx.Err() == nil {
		return err
	}
	return nil
}

// warnShortWindow returns a function that warns, on its first call, that a range drops message IDs early.
func (a *app) warnShortWindow() func(topic string, covered time.Duration) {
	var once sync.Once
	return func(topic string, covered time.Duration) {
		once.Do(func() {
			fmt.Fprintf(a.stderr, "quire: warning: a range of topic %q has too many message IDs, and detects duplicates only for %v; "+
				"`quire topic split` adds capacity\n", topic, covered.Round(time.Millisecond))
		})
	}
}
