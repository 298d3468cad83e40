package redis_test

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"

	quire "github.com/quirelog/quire/client"
	server "github.com/quirelog/quire/internal/server/redis"
	"github.com/quirelog/quire/record"
)

func TestConcurrentIncrementsAreNotLost(t *testing.T) {
	addr := start(t)
	const clients, each = 50, 40
	seen := make([]map[string]bool, clients)
	var all sync.WaitGroup
	for i := range clients {
		c := dial(t, addr)
		all.Go(func() {
			seen[i] = map[string]bool{}
			c.send(strings.Repeat(encode("incr", "n"), each))
			for range each {
				text, _ := readReply(c.in)
				seen[i][text] = true
			}
		})
	}
	all.Wait()
	if got := dial(t, addr).do("get", "n"); got != strconv.Quote(strconv.Itoa(clients*each)) {
		t.Errorf("after %d increments: %s", clients*each, got)
	}
	once := map[string]bool{}
	for _, s := range seen {
		for text := range s {
			if once[text] {
				t.Errorf("two increments were answered with %s", text)
			}
			once[text] = true
		}
	}
}

func TestPipelineKeepsOrderAndReadsOwnWrites(t *testing.T) {
	c := dial(t, start(t))
	var all, want strings.Builder
	for i := range 3000 {
		k := "k" + strconv.Itoa(i%7)
		all.WriteString(encode("set", k, strconv.Itoa(i)) + encode("get", k) + encode("del", k, "none") + encode("exists", k))
		fmt.Fprintf(&want, "OK %q 1 0 ", strconv.Itoa(i))
	}
	go func() { _, _ = io.WriteString(c.nc, all.String()) }() // a failed write shows up in the replies
	var got strings.Builder
	for range 4 * 3000 {
		got.WriteString(c.readReply() + " ")
	}
	if got.String() != want.String() {
		t.Errorf("got %.300s", got.String())
	}
}

func TestCommandsAfterQuitAreIgnored(t *testing.T) {
	addr := start(t)
	c := dial(t, addr)
	c.send(encode("quit") + encode("set", "late", "1"))
	if got := c.readReply(); got != "OK" {
		t.Errorf("quit: %s", got)
	}
	if _, err := readReply(c.in); err == nil {
		t.Error("the connection is open")
	}
	if got := dial(t, addr).do("exists", "late"); got != "0" {
		t.Errorf("a command behind a quit was run: %s", got)
	}
}

func TestStringKeysAreSharedWithCacheAPI(t *testing.T) {
	redis, native := startBoth(t)
	c := dial(t, redis)
	q, err := quire.Dial(t.Context(), native)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	cache := q.Cache("redis")
	if got := c.do("set", "a", "1"); got != "OK" {
		t.Fatal(got)
	}
	item, _, err := cache.Get(t.Context(), []byte("a"))
	if err != nil || string(item.Value) != "1" {
		t.Errorf("%+v, %v", item, err)
	}
	if _, err := cache.Put(t.Context(), []byte("a"), []byte("41")); err != nil {
		t.Fatal(err)
	}
	if got := c.do("incr", "a"); got != "42" {
		t.Errorf("incr: %s", got)
	}
}

func TestPrefixMapsKeysToTopic(t *testing.T) {
	redis, native := startBoth(t, server.Prefix{Text: "session:", Topic: "sessions"}, server.Prefix{Text: "order:", Topic: "orders"})
	c := dial(t, redis)
	if got := c.do("get", "session:ada"); !strings.HasPrefix(got, "-ERR there is no topic") {
		t.Errorf("without the topic: %s", got)
	}
	q, err := quire.Dial(t.Context(), native)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	for name, cfg := range map[string]quire.TopicConfig{"sessions": {Type: "cache"}, "orders": {Settings: map[string]string{"key-index": "true"}}} {
		if _, err := q.Admin().CreateTopic(t.Context(), name, cfg); err != nil {
			t.Fatal(err)
		}
	}
	c.do("set", "session:ada", "online")
	item, _, err := q.Cache("sessions").Get(t.Context(), []byte("ada"))
	if err != nil || string(item.Value) != "online" {
		t.Errorf("%q, %v", item.Value, err)
	}
	if _, err := q.Produce(t.Context(), "orders", record.Record{Key: []byte("7"), Value: []byte("book")}); err != nil {
		t.Fatal(err)
	}
	for _, x := range [][2]string{
		{"xlen order:7", "1"},
		{"xlen session:ada", "-WRONGTYPE"},
		{"get order:7", "-WRONGTYPE"},
		{"type order:7", "stream"},
		{"type session:ada", "string"},
		{"exists order:7 session:ada order:8", "2"},
		{"xread streams order:7 0", `[["order:7"`},
		{"del order:7 session:ada", "2"},
		{"exists order:7", "0"},
	} {
		if got := c.do(strings.Fields(x[0])...); !strings.HasPrefix(got, x[1]) {
			t.Errorf("%s: %s, want %s", x[0], got, x[1])
		}
	}
}

func TestAliasedKeyIncrementsAreSerialized(t *testing.T) {
	addr, _ := startBoth(t, server.Prefix{Text: "alias:", Topic: "redis"})
	const pairs = 500
	c := dial(t, addr)
	c.send(strings.Repeat(encode("incr", "n")+encode("incr", "alias:n"), pairs))
	for n := 1; n <= 2*pairs; n++ {
		if got := c.readReply(); got != strconv.Itoa(n) {
			t.Fatalf("increment %d is told %s", n, got)
		}
	}
}

func TestValuesOfEachSmallLengthAreReadBack(t *testing.T) {
	c := dial(t, start(t))
	var want []string
	gets := ""
	for n := range 12 {
		key, value := fmt.Sprint("k", n), "\x00\x01bcdefghijk"[:n]
		c.do("set", key, value)
		c.do("append", key, "z")
		gets, want = gets+encode("get", key), append(want, strconv.Quote(value+"z"))
	}
	c.do("set", "empty", "")
	c.send(gets + encode("get", "empty"))
	for _, want := range append(want, `""`) {
		if got := c.readReply(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestShortValueKeepsPreciseExpiry(t *testing.T) {
	c := dial(t, start(t))
	const at = 4_000_000_000_001
	c.do("set", "k", "1", "pxat", strconv.Itoa(at))
	// The leader applies the remaining TTL to its own clock reading, so the expiry may be slightly later. The
	// index must not round it up to 100 ms.
	if got, err := strconv.Atoi(c.do("pexpiretime", "k")); err != nil || got < at || got == at+99 {
		t.Errorf("it expires at %d, %v", got, err)
	}
}

// A web page can make a browser send an HTTP request to any local port.
func TestHTTPRequestClosesConnection(t *testing.T) {
	addr := start(t)
	c := dial(t, addr)
	c.send("POST / HTTP/1.1\r\nHost: localhost\r\n\r\nset stolen 1\r\n")
	if text, err := readReply(c.in); err == nil {
		t.Errorf("answered with %s", text)
	}
	if got := dial(t, addr).do("exists", "stolen"); got != "0" {
		t.Errorf("the body was run: %s", got)
	}
}

func TestCommandErrorKeepsConnectionOpen(t *testing.T) {
	c := dial(t, start(t))
	for _, bad := range [][]string{{"client", "tracking", "on"}, {"eval", "return (", "0"}, {"lpush", "l", "1"}, {"set", strings.Repeat("k", 5000), "v"}} {
		if got := c.do(bad...); !strings.HasPrefix(got, "-ERR ") {
			t.Errorf("%.30s: %.100s", bad, got)
		}
	}
	if got := c.do("set", "big", strings.Repeat("v", 9<<20)); !strings.HasPrefix(got, "-ERR ") {
		t.Errorf("a value that is too large: %.100s", got)
	}
	if got := c.do("ping"); got != "PONG" {
		t.Errorf("after that: %s", got)
	}
}
