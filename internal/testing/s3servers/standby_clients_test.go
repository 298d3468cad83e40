//go:build s3

package s3servers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// router stands in for host names that move between sites: each address of an earlier site leads to the same node and
// protocol at the current one. As with DNS, open connections stay where they are.
type router struct {
	current atomic.Pointer[site]
	offsets sync.Map // from an address to its offset in its site's block of ports
}

func (r *router) moveTo(s *site) {
	for offset := range *siteNodes * portsPerNode {
		r.offsets.Store(s.addr(0, offset), offset)
	}
	r.current.Store(s)
}

func (r *router) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	offset, ok := r.offsets.Load(addr)
	if !ok {
		return nil, fmt.Errorf("no site has the address %s", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, network, r.current.Load().addr(0, offset.(int)))
}

// logClient writes and reads one log through one protocol. One write and one read may run at the same time.
type logClient interface {
	write(ctx context.Context, value string) error
	// read returns some of the values after those that it has returned before.
	read(ctx context.Context) ([]string, error)
}

// connectClients returns a new client of each protocol.
func connectClients(t *testing.T, r *router) map[string]logClient {
	at := r.current.Load()
	native, err := client.Dial(t.Context(), at.addr(0, nativePort), client.WithDialer(r.dial), client.WithReconnectTimeout(waitTimeout))
	must(t, err)
	t.Cleanup(func() { _ = native.Close() })
	kafka, err := kgo.NewClient(kgo.SeedBrokers(at.addr(0, kafkaPort)), kgo.Dialer(r.dial), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.DefaultProduceTopic("clicks"), kgo.ConsumeTopics("clicks"))
	must(t, err)
	t.Cleanup(kafka.Close)
	return map[string]logClient{
		"native": &nativeClient{client: native, producer: native.NewProducer("orders")},
		"Kafka":  kafkaClient{kafka},
		"Redis":  &redisClient{router: r, addr: at.addr(0, redisPort), lastID: "0-0"},
	}
}

type nativeClient struct {
	client   *client.Client
	producer *client.Producer
	from     client.From
}

func (c *nativeClient) write(ctx context.Context, value string) error {
	done := make(chan error, 1)
	if err := c.producer.Send(ctx, record.Record{Key: []byte("k"), Value: []byte(value)}, func(err error) { done <- err }); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *nativeClient) read(ctx context.Context) (values []string, err error) {
	page, err := c.client.Fetch(ctx, "orders", c.from)
	if err != nil {
		return nil, err
	}
	if page.Gap != nil {
		return nil, fmt.Errorf("the page has a gap: %+v", page.Gap)
	}
	for _, rec := range page.Records {
		values = append(values, string(rec.Value))
	}
	c.from = client.FromCursor(page.Cursor)
	return values, nil
}

type kafkaClient struct{ *kgo.Client }

func (c kafkaClient) write(ctx context.Context, value string) error {
	done := make(chan error, 1) // ProduceSync ignores ctx once a record has been sent
	c.Produce(ctx, kgo.StringRecord(value), func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c kafkaClient) read(ctx context.Context) (values []string, err error) {
	fetches := c.PollFetches(ctx)
	fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	return values, fetches.Err()
}

// redisClient uses a stream, with a new connection for each command.
type redisClient struct {
	router       *router
	addr, lastID string
}

func (c *redisClient) write(ctx context.Context, value string) error {
	_, err := c.do(ctx, "XADD events * n "+value)
	return err
}

func (c *redisClient) read(ctx context.Context) (values []string, err error) {
	items, err := c.do(ctx, "XRANGE events ("+c.lastID+" + COUNT 1000")
	for ; len(items) >= 3; items = items[3:] {
		c.lastID, values = items[0], append(values, items[2])
	}
	return values, err
}

// do sends an inline command, and returns the bulk strings of its reply, which must not contain line breaks.
func (c *redisClient) do(ctx context.Context, command string) (items []string, err error) {
	conn, err := c.router.dial(ctx, "tcp", c.addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := fmt.Fprint(conn, command, "\r\n"); err != nil {
		return nil, err
	}
	in := bufio.NewReader(conn)
	for lines := 1; lines > 0; lines-- {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		switch line = strings.TrimSpace(line); line[0] {
		case '-':
			return nil, errors.New(line)
		case '*':
			n, _ := strconv.Atoi(line[1:])
			lines += n
		case '$':
			lines++
		default:
			items = append(items, line)
		}
	}
	return items, nil
}
