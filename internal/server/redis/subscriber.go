package redis

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/server/api"
)

// maxQueueBytes limits the undelivered messages of a subscriber. A client that falls further behind is
// disconnected.
const maxQueueBytes = 32 << 20

// messageWriteBytes is the size up to which pub/sub messages are copied into one buffer and sent with a single
// write.
const messageWriteBytes = 16 << 10

// message is a published message. All subscribers share it, and it counts against the tenant's limit on
// undelivered messages until the last of them has released it.
type message struct {
	hub *hub
	// encoded holds the channel and the payload as bulk strings.
	encoded []byte
	refs    atomic.Int64
}

// referenceBytes estimates the memory of a queuedMessage and of its share of the message's header.
const referenceBytes = 64

// newMessage copies a message. The caller must release it.
func newMessage(h *hub, channel, payload []byte) *message {
	r := reply{buf: make([]byte, 0, len(channel)+len(payload)+32)}
	r.bulk(channel)
	r.bulk(payload)
	m := &message{hub: h, encoded: r.buf}
	h.queued.Add(int64(len(m.encoded)))
	m.retain()
	return m
}

func (m *message) retain() {
	m.refs.Add(1)
	m.hub.queued.Add(referenceBytes)
}

func (m *message) release() {
	freed := referenceBytes
	if m.refs.Add(-1) == 0 {
		freed += len(m.encoded)
	}
	m.hub.queued.Add(-int64(freed))
}

// queuedMessage is a message in a subscriber's queue. pattern is nil for a subscription to the channel.
type queuedMessage struct {
	*message
	pattern *string
}

// size estimates the bytes that the client receives for the message.
func (q queuedMessage) size() int {
	if q.pattern == nil {
		return referenceBytes + len(q.encoded)
	}
	return referenceBytes + len(q.encoded) + len(*q.pattern)
}

// messageHeader writes the start of a pub/sub message, which precedes its already encoded channel and payload.
func (r *reply) messageHeader(q queuedMessage) {
	if q.pattern == nil {
		r.push(3)
		r.text("message")
		return
	}
	r.push(4)
	r.text("pmessage")
	r.text(*q.pattern)
}

// subscriber is the pub/sub state of a connection. A separate goroutine writes its messages between command
// replies.
type subscriber struct {
	server *Server
	out    *output
	// open lasts as long as the connection, which kill closes.
	open context.Context
	kill func()

	// channels and patterns are the connection's subscriptions.
	channels, patterns map[string]struct{}
	// writing is the mutex that serializes writes to the connection. held is set while the connection's
	// goroutine keeps it locked until the current replies are sent, so that the reply to SUBSCRIBE precedes any
	// message.
	writing sync.Mutex
	held    bool
	// dropped is set once the client has been disconnected for being slow. It is guarded by hub.mu.
	dropped bool

	mu    sync.Mutex
	queue []queuedMessage
	// bytes is the size of the messages in queue.
	bytes  int
	queued chan struct{}
	resp3  bool
	redis  *api.Redis
}

func (s *subscriber) names(pattern bool) map[string]struct{} {
	if pattern {
		return s.patterns
	}
	return s.channels
}

func (s *subscriber) count() int { return len(s.channels) + len(s.patterns) }

func (s *subscriber) queuedBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

func (s *subscriber) wake() {
	select {
	case s.queued <- struct{}{}:
	default:
	}
}

// peek returns the oldest queued messages, stopping after the first one that brings their total size above
// limit. They stay in the queue while they are written, so that they count against the limits.
func (s *subscriber) peek(limit int) []queuedMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for size := 0; size <= limit && n < len(s.queue); n++ {
		size += s.queue[n].size()
	}
	return slices.Clone(s.queue[:n])
}

// remove releases up to n of the oldest messages.
func (s *subscriber) remove(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n = min(n, len(s.queue))
	for _, q := range s.queue[:n] {
		s.bytes -= q.size()
		q.release()
	}
	clear(s.queue[:n])
	if s.queue = s.queue[n:]; len(s.queue) > 0 {
		s.wake()
	} else {
		s.queue = nil
	}
}

func (s *subscriber) discard() { s.remove(math.MaxInt) }

// push queues a message for the client. The caller must hold the hub's lock.
func (s *subscriber) push(m *message, pattern *string) {
	q := queuedMessage{m, pattern}
	if s.dropped {
		return
	}
	if s.queuedBytes()+q.size() > maxQueueBytes {
		s.dropSlow()
		return
	}
	m.retain()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue, s.bytes = append(s.queue, q), s.bytes+q.size()
	s.wake()
}

// dropSlow disconnects the client and frees its queue. The caller must hold the hub's lock.
func (s *subscriber) dropSlow() {
	s.server.cfg.Log.Warn("disconnected slow redis subscriber", "client", s.out.nc.RemoteAddr())
	s.dropped = true
	s.discard()
	s.kill()
}

// writeMessages sends queued messages to the client until the connection closes.
func (s *subscriber) writeMessages() {
	for {
		select {
		case <-s.queued:
		case <-s.open.Done():
			return
		}
		s.writing.Lock()
		s.mu.Lock()
		resp3, redis := s.resp3, s.redis
		s.mu.Unlock()
		list := s.peek(messageWriteBytes)
		n, err := s.sendMessages(list, resp3)
		s.remove(len(list))
		s.writing.Unlock()
		if err != nil {
			s.kill()
			return
		}
		redis.Delivered(s.open, n)
	}
}

// sendMessages writes messages and returns the number of bytes. Only the last may be large; it is
// written without a copy.
func (s *subscriber) sendMessages(list []queuedMessage, resp3 bool) (int, error) {
	r := reply{resp3: resp3}
	var large []byte
	for _, q := range list {
		if r.messageHeader(q); len(q.encoded) > messageWriteBytes {
			large = q.encoded
		} else {
			r.buf = append(r.buf, q.encoded...)
		}
	}
	if err := s.out.send(r.buf); err != nil {
		return 0, err
	}
	return len(r.buf) + len(large), s.out.send(large)
}
