package main

import (
	"context"
	"fmt"
	"net"

	"github.com/quirelog/quire/client"
)

// nativeSenders opens the workload's connections, which close when ctx is done. The Go client pipelines concurrent
// calls, so each connection is shared by w.depth senders that send one request at a time.
func nativeSenders(ctx context.Context, addr string, w workload) (senders []sender, err error) {
	for range loadConnections {
		c, err := client.Dial(ctx, addr, client.WithDialer(pinnedDialer(addr)))
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() })
		for range w.depth {
			senders = append(senders, nativeSender(ctx, c, w.op))
		}
	}
	return senders, nil
}

// pinnedDialer returns a dialer that connects only to the given address. The client learns the addresses of the
// other brokers and could otherwise switch to one of them.
func pinnedDialer(pinned string) client.Dialer {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != pinned {
			return nil, fmt.Errorf("cannot connect to %s: the client is pinned to %s", addr, pinned)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
}

func nativeSender(ctx context.Context, c *client.Client, op operation) sender {
	cache, counter, ttl := c.Cache(cacheTopic), c.Counter(counterTopic), client.TTL(keyTTL)
	var key []byte
	return func(keys []int) error {
		key = appendKey(key[:0], keys[0])
		switch op {
		case opSet:
			_, err := cache.Put(ctx, key, valueOf(keys[0]), ttl)
			return err
		case opGet:
			item, found, err := cache.Get(ctx, key)
			if err != nil {
				return err
			}
			if !found {
				return fmt.Errorf("%s not found", key)
			}
			return checkValue(keys[0], item.Value)
		case opIncr:
			sum, err := counter.Add(ctx, key, 1, ttl)
			if err == nil && sum < 1 {
				err = fmt.Errorf("incrementing a counter returned %d, expected a positive number", sum)
			}
			return err
		}
		panic("no native request for operation " + op)
	}
}
