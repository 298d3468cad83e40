package redis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

func TestConsumerTimesAndDeliveryCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		c.fill()
		c.do("xreadgroup group g eve noack streams s >")
		<-time.After(time.Second)
		c.expect("xclaim s g bob 0 1-1 1-1 idle 500", "[[1-1 [f secret]] [1-1 [f secret]]]")
		c.expect("xclaim s g ann 0 2-1 force justid", "[2-1]")
		<-time.After(time.Second)
		c.expect("xreadgroup group g ann streams s 0", "[[s [[2-1 [f secret]]]]]")
		<-time.After(time.Second)
		for _, c := range []*pipeClient{c, newServer(t, Config{Service: serviceOf(broker)})} {
			c.expect("xpending s g - + 10", "[[1-1 bob 2500 3] [2-1 ann 1000 2]]")
			c.expect("xinfo consumers s g", "[[name ann pending 1 idle 1000 inactive 2000] "+
				"[name bob pending 1 idle 2000 inactive 2000] [name eve pending 0 idle 3000 inactive -1]]")
			if got := c.do("xinfo stream s full"); strings.Count(got, "active-time -1") != 1 {
				t.Errorf("want one consumer that was never active: %s", got)
			}
		}
	})
}

func TestStreamRepliesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		const tooLarge, entryBytes, entries = "-ERR reply exceeds the limit", 6 << 20, 4
		c.do("xgroup create s g 0 mkstream")
		for i := range entries {
			c.do(fmt.Sprintf("xadd s %d-1 f %s", i+1, strings.Repeat("x", entryBytes)))
		}
		expectEntries := func(command string, want int) string {
			t.Helper()
			got := c.do(command)
			if n := len(got) / entryBytes; n != want {
				t.Errorf("%.40s: got %d entries, want %d: %.80s", command, n, want, got)
			}
			return got
		}
		expectEntries("xread streams s 0", 3)
		expectEntries("xread streams"+strings.Repeat(" s", 50)+strings.Repeat(" 0", 50), 11)
		expectEntries("xreadgroup group g ann streams s >", 3)
		expectEntries("xreadgroup group g ann streams s >", 1)
		expectEntries("xreadgroup group g ann streams s 0", 3)
		c.expect("xclaim s g bob 0"+strings.Repeat(" 1-1", 50), tooLarge)
		c.expect("xpending s g", "[4 1-1 4-1 [[ann 4]]]")
		if got := expectEntries("xautoclaim s g bob 0 0", 3); !strings.HasPrefix(got, "[4-1 ") {
			t.Errorf("got %.20s, want the cursor 4-1", got)
		}

		c.do("xgroup create small g 0 mkstream")
		for range 70 {
			c.do("xadd small * f v")
		}
		c.do("xreadgroup group g " + strings.Repeat("c", 1<<20) + " streams small >")
		c.expect("xpending small g - + 100", tooLarge)
		c.expect("xinfo stream small full count 0", tooLarge)
	})
}

func TestDeletedStreamUnblocksGroupReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		reader, other := newServer(t, Config{Service: serviceOf(broker)}), newServer(t, Config{Service: serviceOf(broker)})
		other.expect("xgroup create s g $ mkstream", "OK")
		reader.send("xreadgroup group g ann block 0 streams s >")
		<-time.After(time.Second)
		other.expect("del s", "1")
		if got := reader.read(); !strings.HasPrefix(got, "-NOGROUP") || !strings.HasSuffix(got, "no longer exists") {
			t.Errorf("got %s, want NOGROUP for a deleted stream", got)
		}
	})
}

func TestFullStreamCanBeDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		writer := newServer(t, Config{Service: serviceOf(broker)})
		c := newServer(t, Config{Service: serviceOf(broker), StreamLimits: api.RedisStreamLimits{MaxStreamBytes: 1000}})
		go func() { _, _ = writer.nc.Write([]byte(strings.Repeat("xadd s 1-* f v\r\n", api.MaxRedisDelivered+1))) }()
		for range api.MaxRedisDelivered + 1 {
			writer.read()
		}
		c.expect("xgroup create other g 0 mkstream", "OK")
		c.expect("xadd other 1-1 f v", "1-1")
		c.expect("xgroup create s g 0", "OK")
		c.expect("xgroup create s second 0", "-OOM")
		c.expect("xgroup createconsumer s g bob", "-OOM")
		c.do("xreadgroup group g ann streams s >")
		c.expect("xreadgroup group g ann streams other s > >", "-OOM")
		c.expect("xack s g 1-0", "1")
		c.expect("xreadgroup group g ann streams other s > >", "[[other [[1-1 [f v]]]] [s [[1-10000 [f v]]]]]")
	})
}
