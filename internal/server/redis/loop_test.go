package redis_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// busy returns a client that has sent enough writes to be served by an event loop.
func busy(t *testing.T, addr string) *client {
	t.Helper()
	c := dial(t, addr)
	for range 2 * eventloop.LongStreak {
		c.do("set", "k", "1")
	}
	return c
}

// This helper is like busy, but the client sends reads and so joins a read loop.
func xreadArgs(t *testing.T, addr string) *client {
	t.Helper()
	c := dial(t, addr)
	c.do("set", "k", "1")
	for range 2 * eventloop.LongStreak {
		c.do("get", "k")
	}
	return c
}

func TestEventLoopClientCanSendAnyCommand(t *testing.T) {
	addr := start(t)
	incr, get := encode("incr", "k"), encode("get", "k")
	for sent, want := range map[string][]string{
		incr + incr + get + get + incr + get:                                   {"2", "3", `"3"`, `"3"`, "4", `"4"`},
		incr + encode("xadd", "s", "1-1", "f", "v") + encode("xlen", "s"):      {"2", `"1-1"`, "1"},
		encode("set", "k", strings.Repeat("x", 1<<20)) + encode("strlen", "k"): {"OK", "1048576"},
		incr + encode("quit") + incr:                                           {"2", "OK"},
		incr + incr + "*1\r\n$-5\r\n":                                          {"2", "3", "invalid bulk length"},
	} {
		for _, busy := range []func(*testing.T, string) *client{busy, xreadArgs} {
			dial(t, addr).do("del", "s")
			c := busy(t, addr)
			c.send(sent)
			for _, want := range want {
				if got := c.readReply(); !strings.HasSuffix(got, want) {
					t.Errorf("%.80q: got %s, want %s", sent, got, want)
				}
			}
		}
	}
}

func TestEventLoopReaderSeesEveryWrite(t *testing.T) {
	addr := start(t)
	writer, reader := busy(t, addr), xreadArgs(t, addr)
	for n := range 200 {
		value := strings.Repeat("x", n*n*4)
		writer.do("set", "k", value)
		if got := reader.do("get", "k"); got != strconv.Quote(value) {
			t.Fatalf("%d bytes were written, and %d are told", len(value), len(got)-2)
		}
	}
}

func TestBlockedClientDoesNotStallEventLoop(t *testing.T) {
	addr := start(t)
	reader, writer := busy(t, addr), busy(t, addr)
	reader.send(encode("xread", "block", "0", "streams", "s", "0"))
	writer.do("xadd", "s", "1-1", "f", "v")
	if got := reader.readReply(); !strings.Contains(got, "1-1") {
		t.Errorf("got %s", got)
	}
}

// The values prefetched for a pipeline may be stale by the time its commands run.
func TestPipelinesCountEachIncrementOnce(t *testing.T) {
	const clients, keys, rounds = 6, 100, 20
	addr, pipeline := start(t), ""
	for k := range keys {
		pipeline += encode("incr", fmt.Sprint(k))
	}
	var all []*client
	for range clients {
		all = append(all, dial(t, addr))
	}
	seen := map[[2]int]bool{}
	for range rounds {
		for _, c := range all {
			c.send(pipeline)
		}
		for i, c := range all {
			for k := range keys {
				n, err := strconv.Atoi(c.readReply())
				if err != nil || n > clients*rounds || seen[[2]int{k, n}] {
					t.Fatalf("key %d is told %d, %v", k, n, err)
				}
				seen[[2]int{k, n}] = true
			}
			if i%2 == 0 {
				c.do("ping") // keeps these clients out of the event loop
			}
		}
	}
}
