package client

import (
	"context"

	"github.com/quirelog/quire/internal/base/tasks"
)

// Client is a client for a broker or a cluster. Create one with [Dial] and close it when done. It is safe for
// concurrent use and should be shared.
//
// A Client multiplexes its requests over one main connection. In a cluster it also connects to the brokers that
// serve its topics, groups and queues, if it can reach them; see [WithoutRouting]. It opens additional connections
// when more than 512 long-running requests (subscriptions, group members and long polls) are active.
type Client struct {
	cfg       *config
	link      *link
	longPolls longPollPool
	router    router

	// ctx is canceled by Close, which stops all tasks.
	ctx       context.Context
	cancel    context.CancelFunc
	tasks     *tasks.Group
	sequencer sequencer

	throttle throttle
}

// Dial connects to a broker and returns a [Client].
//
// addr is a host:port address or a comma-separated list of them. If it is empty, [DefaultAddr] is used. One
// address is enough for a cluster, because the client discovers the other brokers. Its main connection
// fails over to one of them when it is lost, or its broker cannot serve requests for several seconds.
//
// For a broker that is reachable from other hosts, addr is the URL printed by `quire access create`:
// quire://NAME.TOKEN@HOST:PORT?pin=PIN. The URL contains the credentials, so keep it secret.
//
// Dial fails if no address responds, so that a wrong address is detected early. ctx applies only to this first
// attempt. Afterwards the client reconnects on demand, with exponential backoff. Use [WithLazyDial] to defer
// the first connection until the first request.
func Dial(ctx context.Context, addr string, opts ...Option) (*Client, error) {
	cfg, err := newConfig(addr, opts)
	if err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, tasks: new(tasks.Group)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.link = newLink(c.ctx, cfg, c.tasks, c.router.learn)
	c.router.main, c.router.routes = c.link, map[routeNode]*conn{}
	c.longPolls = longPollPool{links: []*link{c.link}, taken: []int{0}}
	if cfg.lazy {
		return c, nil
	}
	if err := c.link.connectOnce(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Close closes the client's connections, aborts its producers and stops its subscriptions. Requests in flight
// fail with an unknown outcome. Close producers first to flush their records.
//
// Close spends up to one second telling the broker to discard the client's deduplication state. It then waits
// for the client's goroutines to exit, so it must not be called from a producer callback. Further calls do
// nothing.
func (c *Client) Close() error {
	c.sequencer.releaseSession(c.ctx, &c.router)
	c.cancel()
	c.tasks.Stop()
	return nil
}
