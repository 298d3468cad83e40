package redis

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
)

// hub delivers pub/sub messages to one tenant's subscribers on this broker. Each message is appended to a log
// with its channel as the key, so subscribers on other brokers receive it too. The hub tails that log while it
// has at least one subscriber.
type hub struct {
	broker  Broker
	topic   string
	serving context.Context

	mu       sync.Mutex
	channels map[string]map[*conn]struct{}
	patterns map[string]map[*conn]struct{}
	stop     context.CancelFunc // nil while the log is not being tailed
}

func newHub(b Broker, topic string, serving context.Context) *hub {
	return &hub{broker: b, topic: topic, serving: serving, channels: map[string]map[*conn]struct{}{}, patterns: map[string]map[*conn]struct{}{}}
}

// subscriptions returns the subscribers by pattern if pattern is set, and by channel otherwise.
func (h *hub) subscriptions(pattern bool) map[string]map[*conn]struct{} {
	if pattern {
		return h.patterns
	}
	return h.channels
}

// subscribe subscribes c to messages published from now on. The first subscription starts tailing the log.
func (h *hub) subscribe(c *conn, name string, pattern bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stop == nil {
		ctx, cancel := context.WithTimeout(h.serving, commandTimeout)
		defer cancel()
		d, err := h.broker.Fetch(ctx, logreader.FetchRequest{Topic: h.topic, Start: logreader.Start{Kind: logreader.StartEnd}})
		if err != nil {
			return err
		}
		ctx, h.stop = context.WithCancel(h.serving)
		go h.follow(ctx, d.Cursor)
	}
	list := h.subscriptions(pattern)
	if list[name] == nil {
		list[name] = map[*conn]struct{}{}
	}
	list[name][c] = struct{}{}
	return nil
}

func (h *hub) unsubscribe(c *conn, name string, pattern bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.subscriptions(pattern)
	if delete(list[name], c); len(list[name]) == 0 {
		delete(list, name)
	}
	if len(h.channels)+len(h.patterns) == 0 && h.stop != nil {
		h.stop()
		h.stop = nil
	}
}

// follow tails the log from cursor and delivers its messages until ctx is done.
func (h *hub) follow(ctx context.Context, cursor string) {
	for ctx.Err() == nil {
		d, err := h.broker.Fetch(ctx, logreader.FetchRequest{
			Topic: h.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: cursor}, Wait: logreader.MaxWait,
		})
		if err != nil {
			tasks.Pause(ctx, leader.RetryInterval)
			continue
		}
		cursor = d.Cursor
		h.deliver(&d)
		d.Release()
	}
}

func (h *hub) deliver(d *logreader.Delivery) {
	var r batch.Reader
	_ = d.Each(&r, func(v *batch.View, _ int) error { // the broker reports corrupt data when it reads it
		h.broadcast(v.Key, v.Value)
		return nil
	})
}

// broadcast queues a message for every subscriber whose channel or pattern matches.
func (h *hub) broadcast(channel, message []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.channels[string(channel)] {
		c.push("message", nil, channel, message)
	}
	for pattern, list := range h.patterns {
		if matches([]byte(pattern), channel) {
			for c := range list {
				c.push("pmessage", []byte(pattern), channel, message)
			}
		}
	}
}

// count returns the number of subscriptions on this broker that match a channel.
func (h *hub) count(channel []byte) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := len(h.channels[string(channel)])
	for pattern, list := range h.patterns {
		if matches([]byte(pattern), channel) {
			n += len(list)
		}
	}
	return n
}

// publish appends a message to the log and calls done with the result.
func (h *hub) publish(channel, message []byte, done func(error)) {
	b := batch.NewBuilder(batch.Options{})
	if err := b.AddRecord(&record.Record{Key: channel, Value: message, Time: time.Now()}); err != nil {
		done(leader.InvalidBatch(err))
		return
	}
	h.broker.Produce(topics.ProduceRequest{Topic: h.topic, Batch: b.Finish()}, func(_ leader.Result, err error) { done(err) })
}
