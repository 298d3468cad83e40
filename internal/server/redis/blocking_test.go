package redis_test

import (
	"strings"
	"testing"
	"time"

	quire "github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

func TestSubscriberReceivesPublishedMessages(t *testing.T) {
	addr := start(t)
	sub, pub := dial(t, addr), dial(t, addr)
	if got := sub.do("subscribe", "news", "sport"); got != `["subscribe" "news" 1]` {
		t.Errorf("subscribe: %s", got)
	}
	sub.readReply()
	if got := sub.do("psubscribe", "n?ws*"); got != `["psubscribe" "n?ws*" 3]` {
		t.Errorf("psubscribe: %s", got)
	}
	if got := sub.do("get", "a"); !strings.HasPrefix(got, "-ERR Can't execute 'get'") {
		t.Errorf("get: %s", got)
	}
	if got := pub.do("publish", "news", "hello"); got != "2" {
		t.Errorf("publish: %s", got)
	}
	for _, want := range []string{`["message" "news" "hello"]`, `["pmessage" "n?ws*" "news" "hello"]`} {
		if got := sub.readReply(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := sub.do("unsubscribe"); got != `["unsubscribe" "news" 2]` {
		t.Errorf("unsubscribe: %s", got)
	}
	sub.readReply()
	sub.do("punsubscribe")
	if got := pub.do("publish", "news", "unheard"); got != "0" {
		t.Errorf("publish to nobody: %s", got)
	}
	if got := sub.do("get", "a"); got != "nil" {
		t.Errorf("get after all: %s", got)
	}
	sub.do("hello", "3")
	sub.do("subscribe", "news")
	pub.do("publish", "news", "again")
	if got := sub.readReply(); got != `>["message" "news" "again"]` {
		t.Errorf("with RESP3: %s", got)
	}
}

func TestBlockedReadWakesForAnyProtocol(t *testing.T) {
	redis, native := startBoth(t)
	reader, writer := dial(t, redis), dial(t, redis)
	reader.send(encode("xread", "block", "0", "streams", "other", "s", "$", "$") + encode("ping"))
	eventually(t, "the reader waits", func() bool { return longRunning(writer) })
	writer.do("xadd", "s", "7-1", "f", "1")
	if got := reader.readReply(); got != `[["s" [["7-1" ["f" "1"]]]]]` {
		t.Errorf("got %s", got)
	}
	if got := reader.readReply(); got != "PONG" {
		t.Errorf("what came behind it: %s", got)
	}

	q, err := quire.Dial(t.Context(), native)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	reader.send(encode("xread", "block", "0", "streams", "s", "7-1"))
	eventually(t, "the reader waits", func() bool { return longRunning(writer) })
	if _, err := q.Produce(t.Context(), "redis.streams", record.Record{Key: []byte("s"), Value: []byte("hello")}); err != nil {
		t.Fatal(err)
	}
	if got := reader.readReply(); !strings.HasSuffix(got, `["value" "hello"]]]]]`) {
		t.Errorf("a record of another protocol: %s", got)
	}
}

// This helper reports whether exactly one client is blocked in a read.
func longRunning(c *client) bool {
	return strings.Contains(c.do("info", "clients"), "blocked_clients:1")
}

func TestBlockedReadEndsOnTimeoutOrDisconnect(t *testing.T) {
	addr := start(t)
	c, other := dial(t, addr), dial(t, addr)
	began := time.Now()
	if got := c.do("xread", "block", "30", "streams", "s", "$"); got != "nil" || time.Since(began) < 30*time.Millisecond {
		t.Errorf("got %s after %v", got, time.Since(began))
	}
	other.do("xgroup", "create", "s", "g", "$", "mkstream")
	c.send(encode("xreadgroup", "group", "g", "gone", "block", "0", "streams", "s", ">"))
	eventually(t, "the reader waits", func() bool { return longRunning(other) })
	_ = c.nc.Close()
	eventually(t, "nobody waits", func() bool { return !longRunning(other) })
	other.do("xadd", "s", "1-1", "f", "1")
	if got := other.do("xreadgroup", "group", "g", "there", "streams", "s", ">"); got != `[["s" [["1-1" ["f" "1"]]]]]` {
		t.Errorf("a client that had left took the entry: %s", got)
	}
}
