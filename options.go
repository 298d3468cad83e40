package quire

import (
	"log/slog"
	"net"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/node"
)

type config struct {
	log      *slog.Logger
	listens  bool
	addr     string
	insecure bool
	// memory is nil without WithMemory.
	memory *int64
}

// Option configures [Open].
type Option func(*config)

// WithLogger sets the broker's logger. By default, log output is discarded.
func WithLogger(l *slog.Logger) Option { return func(c *config) { c.log = l } }

// WithListener makes the broker also listen on the TCP address HOST:PORT, like `quire serve --listen`, so that
// the command line and other programs can connect to it. With port 0 the system picks a port, which
// [Broker.Addr] returns.
//
// An address that is reachable from other hosts is rejected with
// [github.com/quirelog/quire/status.InsecureListen] unless [WithInsecure] is set.
func WithListener(addr string) Option {
	return func(c *config) { c.listens, c.addr = true, addr }
}

// WithInsecure allows [WithListener] to use an address that is reachable from other hosts. The listener has no
// TLS or authentication, so anyone who can connect can read, write and delete all data.
func WithInsecure() Option { return func(c *config) { c.insecure = true } }

// WithMemory sizes the broker's caches, buffers and key indexes so that together they stay within the given number
// of bytes, which must be at least 128 MiB. It does not set the Go runtime's memory limit, which belongs to the host
// program. Without it, the broker has the fixed limits that docs/reference/limits.md lists.
func WithMemory(bytes int64) Option { return func(c *config) { c.memory = &bytes } }

// memoryShares divides the memory budget, if there is one.
func (c *config) memoryShares() (membudget.Shares, error) {
	if c.memory == nil {
		return membudget.Shares{}, nil
	}
	return membudget.Divide(*c.memory, membudget.Servers{})
}

// check returns an error if the listen address is not allowed.
func (c *config) check() error { return node.CheckListen(c.addr, c.insecure) }

// listen opens the configured listener. It returns nil if there is none.
func (c *config) listen() (net.Listener, error) {
	if !c.listens {
		return nil, nil
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	return node.Listen(c.addr)
}
