package redis

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/quirelog/quire/internal/auth/quota"
)

func pubsubCommands() []command {
	subscribe := func(name string, arity int, pattern, on bool) command {
		return command{name: name, arity: arity, access: reads, run: func(k *call) { k.conn.updateSubscriptions(k, pattern, on) }}
	}
	return []command{
		{name: "publish", arity: 3, access: writes, run: publish},
		subscribe("subscribe", -2, false, true),
		subscribe("unsubscribe", -1, false, false),
		subscribe("psubscribe", -2, true, true),
		subscribe("punsubscribe", -1, true, false),
		{name: "pubsub", arity: -2, access: reads, run: pubsub},
	}
}

func publish(k *call) {
	c := k.conn
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	if err := c.permit(writes, c.db.hub.topic); err != nil {
		k.reply.brokerError(err)
		return
	}
	k.begin(1)
	hub := c.db.hub
	hub.publish(k.args[1], k.args[2], func(err error) {
		if err != nil {
			k.reply.brokerError(err)
		} else {
			k.reply.int(int64(hub.count(k.args[1])))
		}
		k.completePart()
	})
}

// subscriber is the pub/sub state of a connection. A separate goroutine writes its messages between command
// replies.
type subscriber struct {
	// channels and patterns are the connection's subscriptions.
	channels, patterns map[string]struct{}
	// writing serializes writes to the connection. held is set while the connection's goroutine holds writing
	// for the rest of a round, so that the reply to SUBSCRIBE precedes any message.
	writing sync.Mutex
	held    bool

	mu     sync.Mutex
	queue  []byte
	queued chan struct{}
	resp3  bool
	meter  quota.Meter
}

// maxQueueBytes limits the undelivered messages of a subscriber. A client that falls further behind is
// disconnected.
const maxQueueBytes = 32 << 20

func (s *subscriber) names(pattern bool) map[string]struct{} {
	if pattern {
		return s.patterns
	}
	return s.channels
}

func (s *subscriber) count() int { return len(s.channels) + len(s.patterns) }

// updateSubscriptions adds (if on is set) or removes the subscriptions that k names, and writes one reply for
// each. Unsubscribing without names removes all channels, or all patterns.
func (c *conn) updateSubscriptions(k *call, pattern, on bool) {
	if !c.s.isReady() {
		k.reply.fail(errLoading)
		return
	}
	if err := c.permit(reads, c.db.hub.topic); err != nil {
		k.reply.brokerError(err)
		return
	}
	c.enterPubSub()
	kind, names := k.command.name, k.args[1:]
	if len(names) == 0 {
		for _, name := range slices.Sorted(maps.Keys(c.sub.names(pattern))) {
			names = append(names, []byte(name))
		}
		if len(names) == 0 {
			k.reply.push(3)
			k.reply.text(kind)
			k.reply.null()
			k.reply.int(int64(c.sub.count()))
			return
		}
	}
	for _, name := range names {
		if on {
			if err := c.db.hub.subscribe(c, string(name), pattern); err != nil {
				k.reply.brokerError(err)
				return
			}
			c.sub.names(pattern)[string(name)] = struct{}{}
		} else {
			c.db.hub.unsubscribe(c, string(name), pattern)
			delete(c.sub.names(pattern), string(name))
		}
		k.reply.push(3)
		k.reply.text(kind)
		k.reply.bulk(name)
		k.reply.int(int64(c.sub.count()))
	}
}

// enterPubSub starts message delivery for the connection if necessary, and holds messages back until the
// round's replies have been sent.
func (c *conn) enterPubSub() {
	if c.sub == nil {
		c.sub = &subscriber{channels: map[string]struct{}{}, patterns: map[string]struct{}{}, queued: make(chan struct{}, 1)}
		c.s.tasks.Go(c.writeMessages)
	}
	if !c.sub.held {
		c.sub.writing.Lock()
		c.sub.held = true
	}
	c.sub.mu.Lock()
	c.sub.resp3, c.sub.meter = c.resp3, c.meter
	c.sub.mu.Unlock()
}

// unsubscribeAll removes all channel and pattern subscriptions of the connection.
func (c *conn) unsubscribeAll() {
	if c.sub == nil {
		return
	}
	for _, pattern := range []bool{false, true} {
		for name := range c.sub.names(pattern) {
			c.db.hub.unsubscribe(c, name, pattern)
		}
		clear(c.sub.names(pattern))
	}
}

// push queues a message for the client.
func (c *conn) push(kind string, pattern, channel, message []byte) {
	s := c.sub
	s.mu.Lock()
	defer s.mu.Unlock()
	r := reply{buf: s.queue, resp3: s.resp3}
	if pattern == nil {
		r.push(3)
		r.text(kind)
	} else {
		r.push(4)
		r.text(kind)
		r.bulk(pattern)
	}
	r.bulk(channel)
	r.bulk(message)
	if s.queue = r.buf; len(s.queue) > maxQueueBytes {
		c.s.cfg.Log.Warn("disconnected slow redis subscriber", "client", c.nc.RemoteAddr())
		s.queue = nil
		_ = c.nc.Close()
	}
	select {
	case s.queued <- struct{}{}:
	default:
	}
}

// writeMessages sends queued messages to the client until the connection closes.
func (c *conn) writeMessages() {
	for {
		select {
		case <-c.sub.queued:
		case <-c.open.Done():
			return
		}
		c.sub.writing.Lock()
		c.sub.mu.Lock()
		messages, meter := c.sub.queue, c.sub.meter
		c.sub.queue = nil
		c.sub.mu.Unlock()
		err := c.send(messages)
		c.sub.writing.Unlock()
		if err != nil {
			_ = c.nc.Close()
			return
		}
		meter.CountRead(len(messages))
		meter.Wait(c.open, quota.Read)
	}
}

// restricted reports whether cmd must be rejected because the connection is subscribed. RESP2 cannot
// distinguish messages from replies, so it allows only a few commands in that state.
func (c *conn) restricted(cmd *command) bool {
	if c.sub == nil || c.resp3 || c.sub.count() == 0 {
		return false
	}
	switch cmd.name {
	case "subscribe", "unsubscribe", "psubscribe", "punsubscribe", "ping", "quit", "reset":
		return false
	}
	return true
}

// pubsub implements PUBSUB. It reports only the subscriptions on this broker.
func pubsub(k *call) {
	h, r := k.conn.db.hub, &k.reply
	if err := k.conn.permit(reads, k.conn.db.hub.topic); err != nil {
		r.brokerError(err)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch sub := strings.ToLower(string(k.args[1])); {
	case sub == "channels" && len(k.args) <= 3:
		names := slices.Sorted(maps.Keys(h.channels))
		if len(k.args) == 3 {
			names = slices.DeleteFunc(names, func(name string) bool { return !matches(k.args[2], []byte(name)) })
		}
		r.array(len(names))
		for _, name := range names {
			r.text(name)
		}
	case sub == "numsub":
		r.array(2 * (len(k.args) - 2))
		for _, name := range k.args[2:] {
			r.bulk(name)
			r.int(int64(len(h.channels[string(name)])))
		}
	case sub == "numpat" && len(k.args) == 2:
		r.int(int64(len(h.patterns)))
	default:
		r.fail("ERR unknown subcommand or wrong number of arguments for '" + string(k.args[1]) + "'. Try PUBSUB HELP.")
	}
}
