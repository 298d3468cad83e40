package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/consoleproxy"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

func (a *app) consoleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console of a remote cluster on this machine",
		Long: "Serve the web console of a cluster on loopback until interrupted, and print its link. The\n" +
			"browser needs no certificate and no token: this command forwards its requests with your\n" +
			"credentials, and switches to another broker if one fails.\n\n" +
			"The link contains a random key. Anyone on this machine who has it acts as you.",
		Example: "  quire console --addr @admin-url\n  quire console --http broker-1.example.com:4680",
		GroupID: groupBroker,
		Args:    cobra.NoArgs,
	}
	port := cmd.Flags().Uint16("port", 0, "local port (default: any free port)")
	brokers := cmd.Flags().StringSlice("http", nil, "HTTP addresses of the brokers as HOST:PORT (default: those that the cluster advertises)")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		cfg, err := a.proxyConfig(ctx, *brokers)
		if err != nil {
			return err
		}
		return a.serveConsole(ctx, cfg, *port)
	})
	return cmd
}

// proxyConfig returns the proxy's credentials and brokers. If brokers is empty, it asks the cluster for them.
func (a *app) proxyConfig(ctx context.Context, brokers []string) (cfg consoleproxy.Config, err error) {
	addr, err := a.address()
	if err != nil {
		return cfg, err
	}
	var url tlsconf.ConnectionURL
	if strings.HasPrefix(addr, tlsconf.Scheme) {
		if url, err = tlsconf.ParseURL(addr); err != nil {
			return cfg, err
		}
	}
	cfg = consoleproxy.Config{Brokers: brokers, TLS: url.TLS, Login: func(context.Context) (string, error) {
		if token := a.getenv("QUIRE_TOKEN", ""); token != "" && url.TLS != nil { // a token is never sent in plain text
			return expandFileArg(token)
		}
		return url.Login, nil
	}}
	for _, broker := range brokers {
		if _, _, err := net.SplitHostPort(broker); err != nil || strings.Contains(broker, "/") {
			return cfg, usage("--http must be HOST:PORT, got %q", broker)
		}
	}
	if len(brokers) > 0 {
		return cfg, nil
	}
	err = a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		login, err := c.Admin().Whoami(ctx)
		if cfg.Brokers = login.HTTP; err == nil && len(login.HTTP) == 0 {
			return withHint(status.New(status.NotSupported, "no broker serves HTTP, which the console needs"), "start a broker with --http HOST:PORT")
		}
		return err
	})
	return cfg, err
}

// serveConsole runs the proxy until ctx is canceled.
func (a *app) serveConsole(ctx context.Context, cfg consoleproxy.Config, port uint16) error {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
	if err != nil {
		return withHint(status.New(status.Unavailable, "%w", err), "choose another --port, or omit it")
	}
	defer ln.Close()
	proxy := consoleproxy.New(cfg)
	defer proxy.Close()
	link := "http://" + ln.Addr().String() + proxy.Path()
	fmt.Fprintf(a.stderr, "quire: forwarding to %s; open this link, and press Ctrl-C when you are done\n", printable(strings.Join(cfg.Brokers, ", ")))
	if a.json {
		err = a.printJSON(map[string]string{"url": link})
	} else {
		_, err = fmt.Fprintln(a.stdout, link)
	}
	if err != nil {
		return err
	}
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(ln); ctx.Err() == nil {
		return err
	}
	return nil
}
