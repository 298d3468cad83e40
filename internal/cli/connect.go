package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// getenv reads a variable of the environment that Main was given.
func (a *app) getenv(name, fallback string) string {
	for _, pair := range a.environ {
		if k, v, ok := strings.Cut(pair, "="); ok && k == name && v != "" {
			return v
		}
	}
	return fallback
}

// address is where the broker is. A URL with a token comes from the environment or a file: all users of a host can
// see arguments.
func (a *app) address() (string, error) {
	if !strings.HasPrefix(a.addr, "@") {
		if a.addr != a.fromEnvironment && strings.HasPrefix(a.addr, transport.Scheme) && strings.Contains(a.addr, "@") {
			return "", withHint(usage("--addr has a token, which everybody on this host can see now: revoke it"),
				"put the URL into the variable QUIRE_ADDR, or into a private file and say --addr @FILE")
		}
		return a.addr, nil
	}
	return fromFile(a.addr)
}

// fromFile is what a file has, if text is @FILE, and otherwise the text itself.
func fromFile(text string) (string, error) {
	path, file := strings.CutPrefix(text, "@")
	if !file {
		return text, nil
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return "", usage("cannot read what @FILE names: %w", err)
	}
	if text = strings.TrimSpace(string(content)); text == "" {
		return "", usage("the file %s is empty; it must contain an address, a URL or a token", path)
	}
	return text, nil
}

// dial connects to the broker, and later waits for it no longer than the time limit.
func (a *app) dial(ctx context.Context) (*client.Client, error) {
	return a.connect(ctx, client.WithReconnectTimeout(a.timeout))
}

// dialFor is dial, but for a command that follows until an interrupt: once there was a broker, it is
// waited for as long as it is away.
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
		opts = append(opts, client.WithToken(func(context.Context) (string, error) { return fromFile(token) }))
	}
	c, err := client.Dial(ctx, addr, append(opts, client.OnShortDuplicateWindow(a.warnShortWindow()),
		client.WithName("quire/"+buildVersion().Version), client.WithDialTimeout(a.timeout))...)
	if status.CodeOf(err) == status.Unavailable {
		err = withHint(err, "start one with `quire serve`, or name another address with --addr or QUIRE_ADDR")
	}
	return c, err
}

// ask runs one request and its connection under the time limit.
func (a *app) ask(ctx context.Context, request func(context.Context, *client.Client) error) error {
	return a.askAndWait(ctx, 0, request)
}

// askAndWait is ask for a request that may wait so long for something to happen.
func (a *app) askAndWait(ctx context.Context, wait time.Duration, request func(context.Context, *client.Client) error) error {
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	limited, cancel := context.WithTimeout(ctx, a.timeout+wait)
	defer cancel()
	return request(limited, c)
}

// stay runs a request that goes on until an interrupt, which is its usual end.
func (a *app) stay(ctx context.Context, request func(context.Context, *client.Client) error) error {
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
