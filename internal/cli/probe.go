package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/status"
)

const (
	// probeInterval is the pause between the attempts of health --wait.
	probeInterval = 250 * time.Millisecond
	// maxProbeBytes limits the part of a response that is quoted in an error.
	maxProbeBytes = 512
)

func (a *app) healthCommand() *cobra.Command {
	var live, inSync bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the broker on this host is ready",
		Long: "Check that a broker is ready, by requesting /readyz from its HTTP port. The exit status\n" +
			"is 0 if it is, and 1 if not. The command needs no token or certificate, so it can be the\n" +
			"probe of a container. It finds the port as `quire serve` does: in --http, QUIRE_HTTP or\n" +
			"the configuration file.\n\n" +
			"With --in-sync, the live nodes must also have caught up on all their replicas and votes.\n" +
			"Wait for that after restarting a node, before you stop the next. Dead nodes are not\n" +
			"waited for: `quire cluster status` shows them.",
		Example: "  quire health\n  quire health --http quire-2:4680 --in-sync --wait 10m",
		GroupID: groupBroker,
		Args:    cobra.NoArgs,
	}
	flags := cmd.Flags()
	flags.String("config", "", "the broker's YAML configuration file")
	flags.String("http", "", "address (HOST:PORT) of the broker's HTTP port (default: the broker's setting http)")
	flags.BoolVar(&live, "live", false, "check only that the process responds")
	flags.BoolVar(&inSync, "in-sync", false, "also check that no replica is catching up")
	flags.DurationVar(&wait, "wait", 0, "how long to retry until the check passes")
	cmd.MarkFlagsMutuallyExclusive("live", "in-sync")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		if wait < 0 {
			return usage("--wait must not be negative, got %s", wait)
		}
		settings, err := a.mergeSettings(flags)
		if err != nil {
			return err
		}
		addr, err := probeAddress(settings.String("http"))
		if err != nil {
			return err
		}
		path, state := "/readyz", "ready"
		if live {
			path, state = "/healthz", "live"
		} else if inSync {
			path, state = "/readyz?in-sync", "in sync"
		}
		if err := a.probeUntil(ctx, "http://"+addr+path, time.Now().Add(wait)); err != nil {
			return failed(withHint(status.New(status.Unavailable, "the broker at %s is not %s: %w", addr, state, err),
				"the broker's log shows what it is waiting for"))
		}
		if a.json {
			return a.printJSON(map[string]string{"http": addr, "state": state})
		}
		_, err = fmt.Fprintln(a.stdout, state)
		return err
	})
	return cmd
}

// probeAddress converts the broker's "http" listen setting to an address that this host can connect to. It also
// accepts a URL, because clients set the same variable, QUIRE_HTTP, to a URL.
func probeAddress(listen string) (string, error) {
	if optionalAddress(listen) == "" {
		return "", withHint(usage("the broker's HTTP port is off"), "set http on the broker; a loopback address is enough")
	}
	host, port, err := net.SplitHostPort(strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(listen, "https://"), "http://"), "/"))
	if err != nil || strings.Contains(listen, "@") {
		return "", usage("http must be HOST:PORT, got %q", hideSecrets("http", listen))
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1" // a wildcard listener accepts both IPv4 and IPv6
	}
	return net.JoinHostPort(host, port), nil
}

// probeUntil requests url until it succeeds or the deadline has passed, and at least once.
func (a *app) probeUntil(ctx context.Context, url string, deadline time.Time) error {
	// Unlike the default transport, this one ignores HTTP_PROXY.
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: a.timeout}
	for {
		err := probe(ctx, web, url)
		if err == nil || ctx.Err() != nil || !time.Now().Before(deadline) {
			return err
		}
		tasks.Pause(ctx, probeInterval)
	}
}

func probe(ctx context.Context, web *http.Client, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return nil
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, maxProbeBytes)) // the status is enough if the body is cut off
	return fmt.Errorf("HTTP %d: %s", response.StatusCode, strings.TrimSpace(string(reason)))
}
