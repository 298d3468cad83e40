package redis

import (
	"maps"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

func pubsubCommands() []command {
	subscribe := func(name string, arity int, pattern, on bool) command {
		return command{name: name, arity: arity, access: reads, run: func(k *call) { k.conn.updateSubscriptions(k, pattern, on) }}
	}
	return []command{
		{name: "publish", arity: 3, access: writes, kind: api.RedisWrite, run: publish, inTxn: publishAfterCommit},
		subscribe("subscribe", -2, false, true),
		subscribe("unsubscribe", -1, false, false),
		subscribe("psubscribe", -2, true, true),
		subscribe("punsubscribe", -1, true, false),
		{name: "pubsub", arity: -2, access: reads, run: subcommands(
			subcommand{"channels", -2, "[pattern]", pubsub},
			subcommand{"numsub", -2, "[channel ...]", pubsub},
			subcommand{"numpat", 2, "", pubsub},
			subcommand{"shardchannels", -2, "[pattern]", pubsub},
			subcommand{"shardnumsub", -2, "[channel ...]", pubsub},
		)},
	}
}

func publish(k *call) {
	c := k.conn
	if !k.admit(c.redis.Topics.Messages) {
		return
	}
	if err := checkNameLength(k.args[1], false); err != nil {
		k.reply.brokerError(err)
		return
	}
	// Count the receivers now rather than in the completion callback. Pattern matching can be slow, and the
	// callback's goroutine is shared by all tenants.
	receivers := c.db.hub.count(k.args[1])
	k.begin(1)
	c.redis.Publish(k.args[1], k.args[2], func(_ api.AppendResult, err error) {
		if err != nil {
			k.reply.brokerError(err)
		} else {
			k.reply.int(int64(receivers))
		}
		k.completePart()
	})
}

// publishAfterCommit implements PUBLISH inside a transaction or script.
func publishAfterCommit(k *call) {
	err := checkNameLength(k.args[1], false)
	if err == nil {
		err, k.txn.err = k.txn.view.Publish(k.args[1], k.args[2])
	}
	if err != nil {
		k.reply.brokerError(err)
		return
	}
	k.reply.int(int64(k.conn.db.hub.count(k.args[1])))
}

// updateSubscriptions subscribes to the channels or patterns in the command's arguments, or unsubscribes from
// them, and writes one reply for each. Unsubscribing without arguments removes all channels, or all patterns.
func (c *conn) updateSubscriptions(k *call, pattern, on bool) {
	if !k.admit(c.redis.Topics.Messages) {
		return
	}
	c.enterPubSub()
	kind, names := k.command.name, k.args[1:]
	if on {
		if err := c.db.hub.subscribe(c.sub, names, pattern); err != nil {
			k.reply.brokerError(err)
			return
		}
	} else {
		names = c.unsubscribe(names, pattern)
		// Send the queued messages before the unsubscribe confirmation. Once a client has no subscriptions
		// left, it would mistake a message for the reply to a command.
		queued := c.sub.peek(maxQueueBytes)
		for _, q := range queued {
			k.reply.messageHeader(q)
			k.reply.buf = append(k.reply.buf, q.encoded...)
		}
		c.sub.remove(len(queued))
	}
	if len(names) == 0 {
		k.reply.push(3)
		k.reply.text(kind)
		k.reply.null()
		k.reply.int(int64(c.sub.count()))
	}
	for _, name := range names {
		if on {
			c.sub.names(pattern)[string(name)] = struct{}{}
		} else {
			delete(c.sub.names(pattern), string(name))
		}
		k.reply.push(3)
		k.reply.text(kind)
		k.reply.bulk(name)
		k.reply.int(int64(c.sub.count()))
	}
}

// unsubscribe removes the connection's subscriptions to the given channels or patterns, and returns their
// names. If none are given, it removes all channels, or all patterns.
func (c *conn) unsubscribe(names [][]byte, pattern bool) [][]byte {
	if len(names) == 0 {
		for _, name := range slices.Sorted(maps.Keys(c.sub.names(pattern))) {
			names = append(names, []byte(name))
		}
	}
	for _, name := range names {
		c.db.hub.unsubscribe(c.sub, string(name), pattern)
	}
	return names
}

// enterPubSub starts message delivery for the connection if necessary, and holds messages back until the
// replies to the commands in progress have been sent.
func (c *conn) enterPubSub() {
	if c.sub == nil {
		c.sub = &subscriber{
			server: c.s, out: &c.out, open: c.open, kill: c.kill,
			channels: map[string]struct{}{}, patterns: map[string]struct{}{}, queued: make(chan struct{}, 1),
		}
		c.s.tasks.Go(c.sub.writeMessages)
	}
	if !c.sub.held {
		if !c.sub.writing.TryLock() {
			c.readDuring(c.sub.writing.Lock, func() {})
		}
		c.sub.held = true
	}
	c.sub.mu.Lock()
	c.sub.resp3, c.sub.redis = c.resp3, c.redis
	c.sub.mu.Unlock()
}

// unsubscribeAll removes all subscriptions of the connection and discards its undelivered messages.
func (c *conn) unsubscribeAll() {
	if c.sub == nil {
		return
	}
	for _, pattern := range []bool{false, true} {
		c.unsubscribe(nil, pattern)
		clear(c.sub.names(pattern))
	}
	c.sub.discard()
	c.db.hub.forget(c.sub)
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
	if !k.admit(k.conn.redis.Topics.Messages) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch sub := strings.ToLower(string(k.args[1])); {
	case sub == "channels" && len(k.args) <= 3:
		names := slices.Sorted(maps.Keys(h.channels))
		if len(k.args) == 3 {
			if err := checkNameLength(k.args[2], true); err != nil {
				r.brokerError(err)
				return
			}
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
	case sub == "shardchannels" && len(k.args) <= 3: // SSUBSCRIBE is not supported, so there are none
		r.array(0)
	case sub == "shardnumsub":
		r.array(2 * (len(k.args) - 2))
		for _, name := range k.args[2:] {
			r.bulk(name)
			r.int(0)
		}
	case sub == "numpat":
		r.int(int64(len(h.patterns)))
	default:
		r.fail(subcommandSyntaxError(k.args))
	}
}
