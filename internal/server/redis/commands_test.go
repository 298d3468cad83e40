package redis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestWritePermissionRevealsNoData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		owner := newServer(t, Config{Service: serviceOf(broker)})
		writer := newServer(t, Config{Service: secureService(t, broker)})
		writer.expect("auth write", "OK")
		for _, command := range dataCommands {
			owner.fill()
			before, got := owner.dump(), writer.do(command)
			if strings.Contains(got, "471") || strings.Contains(got, "secret") {
				t.Errorf("%s returned stored data: %s", command, got)
			}
			if strings.HasPrefix(got, "-NOPERM") && owner.dump() != before {
				t.Errorf("%s was rejected but changed data", command)
			}
		}
		writer.expect("set a 1 ex 100", "OK")
		writer.expect("xadd s 5-1 f v", "5-1")
		writer.expect("del a s", "2")
	})
}

func TestDestructiveCommandsRejectUnknownArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.fill()
		before := c.dump()
		for _, command := range []string{
			"flushdb 3", "flushall 0", "flushdb sync async", "flushall async x", "getdel a b", "getset a 1 2", "getex a persist x",
			"getex a ex 1 x", "persist a b", "expire a 0 x", "pexpireat a 1 x", "set a 1 x", "setex a 1 1 x", "mset a 1 b",
			"xtrim s maxlen 0 x", "xtrim s maxlen ~", "xtrim s minid 9 limit 1", "xdel s 1-1 x", "xack s g 1-1 x", "xsetid s 9-1 x",
			"xadd s maxlen 0 * f", "xgroup destroy s g x", "xgroup delconsumer s g ann x", "xgroup setid s g 0 x", "xgroup setid s g 0 x y",
			"xclaim s g bob 0 1-1 x", "xautoclaim s g bob 0 0 x",
		} {
			if c.expect(command, "-ERR"); c.dump() != before {
				t.Fatalf("%s changed data", command)
			}
		}
		c.expect("flushdb SYNC", "OK")
		c.expect("dbsize", "0")
	})
}

func TestDistantExpiryKeepsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		const (
			ahead = "9999999999"   // seconds, about 317 years
			last  = "253402300799" // the last second of the year 9999
		)
		for _, tt := range []struct{ command, query, want string }{
			{"set k v ex " + ahead, "ttl", ahead},
			{"set k v px " + ahead + "000", "ttl", ahead},
			{"setex k " + ahead + " v", "ttl", ahead},
			{"getex k ex " + ahead, "ttl", ahead},
			{"expire k " + ahead, "ttl", ahead},
			{"set k v exat " + last, "expiretime", last},
			{"expireat k " + last, "expiretime", last},
			{"getex k pxat " + last + "000", "expiretime", last},
			{"set k v pxat 9223372036854775807", "pexpiretime", last + "000"},
			{"psetex k 9007199254740991 v", "pexpiretime", last + "000"},
			{"pexpire k 9007199254740991", "pexpiretime", last + "000"},
			{"pexpireat k 9223372036854775807", "pexpiretime", last + "000"},
		} {
			c.expect("set k v", "OK")
			c.do(tt.command)
			c.expect("append k w", "2")
			if got := c.do(tt.query + " k"); got != tt.want {
				t.Errorf("%s: %s is %s, want %s", tt.command, tt.query, got, tt.want)
			}
		}
	})
}

func TestDistantPastExpiryDeletesKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		for _, command := range []string{"expire k -9999999999999", "pexpire k -9999999999999999", "pexpireat k -9223372036854775808"} {
			c.expect("set k v", "OK")
			c.expect(command, "1")
			c.expect("exists k", "0")
		}
	})
}

func TestRejectedGroupReadTakesNoEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.fill()
		before := c.dump()
		c.expect("xreadgroup group g ann noack streams s missing > >", "-NOGROUP")
		c.expect("xreadgroup group g ann block 10 streams s a > >", "-WRONGTYPE")
		if c.dump() != before {
			t.Error("a rejected read changed the group")
		}
		c.expect("xreadgroup group g ann streams s t > >", "[[s [[2-1 [f secret]]]] [t [[2-1 [f secret]]]]]")
	})
}

func TestRereadCountsAsDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		c.fill()
		c.expect("xreadgroup group g ann streams s 0", "[[s [[1-1 [f secret]]]]]")
		newServer(t, Config{Service: serviceOf(broker)}).expect("xpending s g - + 10", "[[1-1 ann 0 2]]")
	})
}

func TestClosedReaderTakesNoEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.expect("xgroup create s g $ mkstream", "OK")
		gone := connect(t, c.server)
		gone.send("xreadgroup group g gone block 0 streams s >")
		synctest.Wait()
		gone.send("quit")
		_ = gone.nc.Close()
		synctest.Wait()
		c.expect("xadd s 1-1 f v", "1-1")
		synctest.Wait()
		c.expect("xreadgroup group g alive streams s >", "[[s [[1-1 [f v]]]]]")
	})
}

func TestOversizedEntryFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		if _, err := broker.node.Tenants.CreateTopic(t.Context(), "small", catalog.Log, map[string]string{"key-index": "true", "max-value-bytes": "1KiB"}); err != nil {
			t.Fatal(err)
		}
		faulty := &faultyBroker{testBroker: broker}
		c := newServer(t, Config{Service: serviceOf(faulty), Prefixes: []Prefix{{Text: "small:", Topic: "small"}}})
		// The first command waits in the broker until the others are queued, so that they share a batch.
		resume := make(chan struct{})
		faulty.setHook(func(string, string) error { <-resume; return nil })
		var clients []*pipeClient
		for i, value := range []string{"v", "v", strings.Repeat("x", 2000), "v"} {
			clients = append(clients, connect(t, c.server))
			clients[i].send(fmt.Sprintf("xadd small:s %d-1 f %s", i+1, value))
			synctest.Wait()
		}
		close(resume)
		for i, want := range []string{"1-1", "2-1", "-ERR", "4-1"} {
			if got := clients[i].read(); !strings.HasPrefix(got, want) {
				t.Errorf("XADD %d: got %s, want %s", i+1, got, want)
			}
		}
		c.expect("xlen small:s", "3")
	})
}

func TestTrimRemovesLargestID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.do("xadd s 1-1 f v")
		c.do("xadd s 18446744073709551615-18446744073709551615 f v")
		c.expect("xtrim s maxlen 0", "2")
		c.expect("xlen s", "0")
	})
}
