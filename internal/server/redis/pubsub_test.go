package redis

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// callbackBroker runs each Produce callback through around.
type callbackBroker struct {
	*testBroker
	around func(callback func())
}

func (b callbackBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	b.testBroker.Produce(req, func(res leader.Result, err error) { b.around(func() { done(res, err) }) })
}

// The callbacks of all tenants' writes share a goroutine. One that matched patterns would deadlock here.
func TestPublishCallbackDoesNotMatchPatterns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sub *pipeClient
		sub = newServer(t, Config{Service: serviceOf(callbackBroker{openBroker(t), func(callback func()) {
			sub.server.main.hub.mu.Lock()
			defer sub.server.main.hub.mu.Unlock()
			callback()
		}})})
		sub.expect("psubscribe n*", "[psubscribe n* 1]")
		connect(t, sub.server).expect("publish news hello", "1")
		sub.expectNext("[pmessage n* news hello]")
	})
}

func TestSubscriberSurvivesRecreatedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		sub := newServer(t, Config{Service: serviceOf(broker)})
		pub := connect(t, sub.server)
		sub.expect("subscribe news", "[subscribe news 1]")
		for i := range 2 {
			pub.expect(fmt.Sprint("publish news ", i), "1")
			sub.expectNext(fmt.Sprintf("[message news %d]", i))
			recreateTopic(t, broker, sub.server, api.RedisMessageTopic)
		}
	})
}

func TestSubscriptionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memory = 8 << 20
		c := newServer(t, Config{Service: serviceOf(openBroker(t)), CommandMemory: 4 * memory})
		names := func(n, width int) string {
			var b strings.Builder
			for i := range n {
				fmt.Fprintf(&b, " %0*d", width, i)
			}
			return b.String()
		}
		c.expect("psubscribe ok"+names(1, maxPatternBytes+1), "-ERR pattern has 1025 bytes")
		c.expect("subscribe ok"+names(1, maxChannelBytes+1), "-ERR channel has 4097 bytes")
		c.expect("publish"+names(1, maxChannelBytes+1)+" m", "-ERR channel has 4097 bytes")
		c.expect("psubscribe"+names(maxPatterns+1, 5), "-ERR a tenant can have at most 10000 different patterns")
		c.expect("publish ok m", "0")
		c.expect("pubsub numpat", "0")

		const n = memory / 8 / (maxChannelBytes + subscriptionOverhead)
		subscribe := "subscribe" + names(n, maxChannelBytes)
		var last *pipeClient
		for range 8 {
			last = connect(t, c.server)
			for last.send(subscribe); !strings.HasSuffix(last.read(), fmt.Sprintf(" %d]", n)); {
			}
		}
		c.expect(subscribe, "-ERR a tenant's subscriptions")
		last.expect("reset", "RESET")
		if got := c.do(subscribe); got[0] == '-' {
			t.Errorf("after another client has unsubscribed: %s", got)
		}
	})
}

func TestSlowestSubscribersAreDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pub := newServer(t, Config{Service: serviceOf(openBroker(t))})
		h, payload := pub.server.main.hub, make([]byte, 7<<20)
		subscribe := func(channel string) *pipeClient {
			c := connect(t, pub.server)
			c.do("subscribe " + channel)
			return c
		}
		broadcast := func(channel string, n int) {
			for range n {
				h.mu.Lock()
				h.broadcast([]byte(channel), payload)
				h.mu.Unlock()
			}
			synctest.Wait()
		}
		for range 20 {
			subscribe("shared")
		}
		slow := subscribe("slow")
		subscribe("other")
		broadcast("shared", 2) // counted once for all subscribers
		broadcast("slow", 4)
		broadcast("other", 3)
		pub.expect("pubsub numsub shared slow other", "[shared 20 slow 1 other 1]")
		broadcast("shared", 1)
		pub.expect("pubsub numsub shared slow other", "[shared 20 slow 0 other 1]")
		if _, err := slow.in.ReadByte(); err != io.EOF {
			t.Errorf("got %v, want a closed connection", err)
		}
		virtual.Sleep(3 * pub.server.cfg.Stall)
		if n := h.queued.Load(); n != 0 {
			t.Errorf("%d bytes are counted after all subscribers have left", n)
		}
	})
}

func TestNoMessageFollowsUnsubscribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sub := newServer(t, Config{Service: serviceOf(openBroker(t))})
		sub.expect("subscribe news", "[subscribe news 1]")
		var s *subscriber
		for s = range sub.server.main.hub.subscribers {
		}
		// Queue a message without waking the writer, as if it had not been scheduled yet.
		s.mu.Lock()
		q := queuedMessage{message: newMessage(sub.server.main.hub, []byte("news"), []byte("last"))}
		s.queue, s.bytes = append(s.queue, q), q.size()
		s.mu.Unlock()
		sub.expect("unsubscribe", "[message news last]")
		sub.expectNext("[unsubscribe news 0]")
		s.wake()
		synctest.Wait()
		sub.expect("ping", "PONG")
	})
}
