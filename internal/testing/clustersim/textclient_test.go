//go:build simruntime

package clustersim

import (
	"bufio"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"time"

	"github.com/quirelog/quire/status"
)

// requestTimeout is how long an HTTP or Redis client waits for a response. Two of them fit into expiryTime.
const requestTimeout = expiryTime / 2

// textClient is the connection of an HTTP or Redis client. Like an application behind a load balancer, it knows nothing
// about the cluster, and moves to the next broker after a failure.
type textClient struct {
	*actor
	port string
	next int // selects the broker
	conn net.Conn
	in   *bufio.Reader
}

func (w *world) newTextClient(name, port string) *textClient {
	c := &textClient{actor: w.slowActor(name), port: port, next: rand.N(len(w.machines))}
	w.clients = append(w.clients, c)
	return c
}

// exchange connects if necessary, and calls f to send a request and read its response. An error without a status code
// is a broken connection, after which the outcome is unknown.
func (c *textClient) exchange(ctx context.Context, f func() error) error {
	if err := c.connect(ctx); err != nil {
		return status.New(status.Unavailable, "%v", err)
	}
	_ = c.conn.SetDeadline(time.Now().Add(requestTimeout))
	err := f()
	if _, coded := errors.AsType[*status.Error](err); err != nil && !coded {
		err = status.New(status.Timeout, "%v", err)
	}
	if code := status.CodeOf(err); err != nil && code != status.ConditionFailed && code != status.KeyNotFound {
		c.w.logf("%s leaves %v", c.name, c.brokers())
		_ = c.Close()
	}
	return err
}

func (c *textClient) connect(ctx context.Context) (err error) {
	if c.conn != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c.next++
	addrs := c.w.addresses(c.port)
	c.conn, err = (&endpoint{net: c.w.net, host: c.name}).dial(ctx, "tcp", addrs[c.next%len(addrs)])
	c.in = bufio.NewReader(c.conn)
	return err
}

func (c *textClient) Close() (err error) {
	if c.conn != nil {
		err, c.conn = c.conn.Close(), nil
	}
	return err
}
