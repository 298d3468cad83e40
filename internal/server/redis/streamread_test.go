package redis

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestConsumerTimesAndDeliveryCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		c.fill()
		c.do("xreadgroup group g eve noack streams s >")
		virtual.Sleep(time.Second)
		c.expect("xclaim s g bob 0 1-1 1-1 idle 500", "[[1-1 [f secret]] [1-1 [f secret]]]")
		c.expect("xclaim s g ann 0 2-1 force justid", "[2-1]")
		virtual.Sleep(time.Second)
		c.expect("xreadgroup group g ann streams s 0", "[[s [[2-1 [f secret]]]]]")
		virtual.Sleep(time.Second)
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

func TestDeletedStreamUnblocksGroupReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		reader, other := newServer(t, Config{Service: serviceOf(broker)}), newServer(t, Config{Service: serviceOf(broker)})
		other.expect("xgroup create s g $ mkstream", "OK")
		reader.send("xreadgroup group g ann block 0 streams s >")
		virtual.Sleep(time.Second)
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
