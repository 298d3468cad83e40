package redis

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Limits of one tenant's pub/sub on one broker. Every message is matched against every pattern, so the limits on
// patterns bound the work per message.
const (
	maxChannelBytes = record.MaxKey
	maxPatternBytes = 1 << 10
	maxPatterns     = 10_000
	// maxSubscriptionBytes limits the memory of a tenant's subscriptions. Each counts as the length of its
	// channel name or pattern plus subscriptionOverhead.
	maxSubscriptionBytes = 32 << 20
	subscriptionOverhead = 256
	// maxTenantQueueBytes limits the undelivered messages of all subscribers. Above it, the subscriber that is
	// furthest behind is disconnected.
	maxTenantQueueBytes = 64 << 20
)

// pubsubLimit returns the given byte limit, lowered if necessary to fit a small memory budget.
func (s *Server) pubsubLimit(bytes int64) int64 { return min(bytes, s.cfg.CommandMemory/4) }

// hub delivers pub/sub messages to one tenant's subscribers on this broker. Each message is appended to a log
// with its channel as the key, so subscribers on other brokers receive it too. The hub tails that log while it
// has at least one subscriber.
type hub struct {
	// queued is the memory used by undelivered messages.
	queued atomic.Int64

	// mu is held while patterns are matched, so that a tenant uses at most one core for matching. It may be
	// held for long, so it must not be acquired on a goroutine that serves other tenants, or while holding a
	// lock that they need.
	mu       sync.Mutex
	channels map[string]map[*subscriber]struct{}
	patterns map[string]map[*subscriber]struct{}
	// subscribers has the connections that may have subscriptions or undelivered messages.
	subscribers map[*subscriber]struct{}
	bytes       int                // counted against maxSubscriptionBytes
	queueLimit  int64              // limit on queued; set with the first subscription
	stop        context.CancelFunc // nil while the log is not being tailed
}

func newHub() *hub {
	return &hub{
		subscribers: map[*subscriber]struct{}{},
		channels:    map[string]map[*subscriber]struct{}{}, patterns: map[string]map[*subscriber]struct{}{},
	}
}

// subscriptions returns the map from pattern to subscribers if the argument is true, and the map from channel
// to subscribers otherwise.
func (h *hub) subscriptions(pattern bool) map[string]map[*subscriber]struct{} {
	if pattern {
		return h.patterns
	}
	return h.channels
}

// subscribe subscribes s to messages published from now on. It adds either all of the names or, on error, none.
// The first subscription starts tailing the log.
func (h *hub) subscribe(s *subscriber, names [][]byte, pattern bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	bytes, err := h.checkLimits(s, names, pattern)
	if err != nil {
		return err
	}
	if h.stop == nil {
		ctx, stop := context.WithCancel(s.server.serving)
		err := s.redis.Subscribe(ctx, func(channel, message []byte) {
			h.mu.Lock()
			defer h.mu.Unlock()
			// Deliver nothing once this subscription to the message topic has been canceled. A newer
			// subscription serves the current subscribers.
			if ctx.Err() == nil {
				h.broadcast(channel, message)
			}
		}, h.disconnectAll)
		if err != nil {
			stop()
			return err
		}
		h.stop, h.queueLimit = stop, s.server.pubsubLimit(maxTenantQueueBytes)
	}
	list := h.subscriptions(pattern)
	for _, name := range names {
		if list[string(name)] == nil {
			list[string(name)] = map[*subscriber]struct{}{}
		}
		list[string(name)][s] = struct{}{}
	}
	h.bytes, h.subscribers[s] = bytes, struct{}{}
	return nil
}

// disconnectAll closes the connections of all subscribers. The protocol has no other way to report that a subscription
// has failed.
func (h *hub) disconnectAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.subscribers {
		s.kill()
	}
}

// checkLimits returns the memory that the tenant's subscriptions would use after s has subscribed to the given
// channels or patterns, or an error if that would exceed a limit.
func (h *hub) checkLimits(s *subscriber, names [][]byte, pattern bool) (bytes int, err error) {
	bytes, patterns, seen := h.bytes, len(h.patterns), map[string]bool{}
	limit := int(s.server.pubsubLimit(maxSubscriptionBytes))
	for _, name := range names {
		if err := checkNameLength(name, pattern); err != nil {
			return 0, err
		}
		list := h.subscriptions(pattern)[string(name)]
		if _, subscribed := list[s]; subscribed || seen[string(name)] {
			continue
		}
		seen[string(name)] = true
		if pattern && list == nil {
			patterns++
		}
		if patterns > maxPatterns {
			return 0, status.New(status.InvalidArgument,
				"a tenant can have at most %d different patterns at one broker: use fewer patterns, or channels", maxPatterns)
		}
		if bytes += len(name) + subscriptionOverhead; bytes > limit {
			return 0, status.New(status.InvalidArgument,
				"a tenant's subscriptions at one broker can use at most %d KiB: unsubscribe, or use another broker",
				limit>>10)
		}
	}
	return bytes, nil
}

func checkNameLength(name []byte, pattern bool) error {
	kind, limit := "channel", maxChannelBytes
	if pattern {
		kind, limit = "pattern", maxPatternBytes
	}
	if len(name) > limit {
		return status.New(status.InvalidArgument, "%s has %d bytes, maximum is %d", kind, len(name), limit)
	}
	return nil
}

func (h *hub) unsubscribe(s *subscriber, name string, pattern bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.subscriptions(pattern)
	if _, subscribed := list[name][s]; !subscribed {
		return
	}
	h.bytes -= len(name) + subscriptionOverhead
	if delete(list[name], s); len(list[name]) == 0 {
		delete(list, name)
	}
	if h.bytes == 0 {
		h.stop()
		h.stop = nil
	}
}

// forget removes a connection that has no subscriptions and no undelivered messages.
func (h *hub) forget(s *subscriber) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.subscribers, s)
}

// eachMatch calls f with the subscribers of a channel, and with those of each pattern that matches it. The caller
// must hold h.mu.
func (h *hub) eachMatch(channel []byte, f func(list map[*subscriber]struct{}, pattern *string)) {
	if list := h.channels[string(channel)]; list != nil {
		f(list, nil)
	}
	for pattern, list := range h.patterns {
		if matches([]byte(pattern), channel) {
			matched := pattern
			f(list, &matched)
		}
	}
}

// broadcast queues a message for every subscriber whose channel or pattern matches. The caller must hold h.mu.
func (h *hub) broadcast(channel, payload []byte) {
	var m *message
	h.eachMatch(channel, func(list map[*subscriber]struct{}, pattern *string) {
		if m == nil {
			m = newMessage(h, channel, payload)
		}
		for s := range list {
			s.push(m, pattern)
		}
	})
	if m == nil {
		return
	}
	m.release()
	for h.queued.Load() > h.queueLimit && h.dropSlowest() {
	}
}

// dropSlowest disconnects the subscriber with the longest queue, and reports whether there was one. The caller
// must hold h.mu.
func (h *hub) dropSlowest() bool {
	var slowest *subscriber
	longest := 0
	for s := range h.subscribers {
		if n := s.queuedBytes(); n > longest {
			slowest, longest = s, n
		}
	}
	if slowest != nil {
		slowest.dropSlow()
	}
	return slowest != nil
}

// count returns the number of subscriptions on this broker that match a channel.
func (h *hub) count(channel []byte) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.eachMatch(channel, func(list map[*subscriber]struct{}, _ *string) { n += len(list) })
	return n
}
