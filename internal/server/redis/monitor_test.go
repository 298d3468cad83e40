package redis

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

// expectParts runs a command and checks that its reply contains each part, or lacks it if the part starts with "!".
func (c *pipeClient) expectParts(command string, parts ...string) {
	c.t.Helper()
	got := c.do(command)
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "!"); strings.Contains(got, text) == absent {
			c.t.Errorf("%s: want %q in:\n%s", command, part, got)
		}
	}
}

func TestResetRestartsLoginTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		c.expect("auth default", "OK")
		c.expect("reset", "RESET")
		c.expect("auth default", "OK")
		virtual.Sleep(2 * loginTimeout)
		c.expect("reset", "RESET")
		began := time.Now()
		virtual.Sleep(loginTimeout / 2)
		c.expect("reset", "RESET")
		c.expect("get k", "-NOAUTH")
		if c.expectClosed(); time.Since(began) != loginTimeout {
			t.Errorf("closed after %v", time.Since(began))
		}
	})
}

func TestTransactionSurvivesRejectedCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.expect("multi", "OK")
		c.expect("multi", "-ERR MULTI calls can not be nested")
		for _, command := range []string{"watch k", "exec now", "discard now", "hello 3", "client reply off", "xadd s * f v", "flushall"} {
			c.expect(command, "-ERR")
			c.expect("incr k", "QUEUED")
		}
		c.expect("exec", "-EXECABORT")
		c.expect("get k", "nil")
	})
}

func TestInfoReportsActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		for _, command := range []string{"set a x ex 100", "xadd s 1-1 f v", "get a", "mget a b c", "incr a"} {
			c.do(command)
		}
		c.expectParts("info", "total_commands_processed:5\r", "keyspace_hits:2\r", "keyspace_misses:2\r", "total_error_replies:1\r",
			"connected_clients:1\r", "used_memory:", "db0:keys=2,expires=1,avg_ttl=", "!cmdstat")
		c.expectParts("info commandstats", "cmdstat_get:calls=1,", "failed_calls=1", "!# Server")
		c.expect("config get APPENDF* databases", "[appendfsync always databases 1]")
		c.expect("config set save 1", "-ERR CONFIG SET is not supported")
	})
}

func TestTenantSeesOnlyItsOwnClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		home := newServer(t, Config{Service: secureService(t, openBroker(t))})
		reader, other, _ := connect(t, home.server), connect(t, home.server), connect(t, home.server)
		home.expect("auth default", "OK")
		reader.expect("auth read", "OK")
		other.expect("auth acme", "OK")
		home.expect("set k v", "OK")
		reader.expect("client kill id 1", "-NOPERM")
		reader.send("xread block 0 streams s $")
		synctest.Wait()

		other.expectParts("client list", "id=3 ", "!id=1 ", "!id=2 ", "!id=4 ")
		other.expectParts("info all", "connected_clients:1\r", "blocked_clients:0\r", "!cmdstat_set", "!db0", "!used_memory", "!used_cpu")
		other.expect("client kill id 2", "0")
		home.expectParts("client list", "id=1 ", "flags=b", "omem=0 tot-mem=0 cmd=xread user=read", "!id=3 ", "!id=4 ")
		home.expectParts("info clients", "connected_clients:2\r", "blocked_clients:1\r")
		home.expect("client kill type normal", "-NOPERM")
		home.expect("auth admin", "OK")
		home.expect("client kill type normal", "1")
		reader.expectClosed()
		other.expect("ping", "PONG")
		home.expect("client kill id 1 skipme no", "1")
		home.expectClosed()
	})
}

func TestClientListShowsLastSubcommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		other := connect(t, c.server)
		other.expect("xgroup CREATE s g $ mkstream", "OK")
		synctest.Wait()
		c.expectParts("client list", "cmd=client|list ", "cmd=xgroup|create ")
		other.expect("ping", "PONG")
		synctest.Wait()
		c.expectParts("client list id 2", "cmd=ping ")
	})
}

func TestClientReplySuppressesReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		for _, command := range []string{"client reply off", "incr n", "nonsense"} {
			c.send(command)
		}
		c.expect("client reply on", "OK")
		c.send("client reply skip")
		c.send("incr n")
		c.expect("incr n", "3")
	})
}

func TestSlowlogOmitsArgumentsAndBlockedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, faulty := newFaultyServer(t, openBroker(t))
		c.expect("xread block 1000 streams s $", "nil")
		c.expect("slowlog len", "0")
		faulty.setHook(func(string, string) error { <-time.After(slowThreshold); return nil })
		for range maxSlowCommands + 1 {
			c.do("keys secret")
		}
		c.expect("slowlog len", "128")
		c.expectParts("slowlog get 1", "[[128 ", "[keys ... (1 more arguments)]", "!secret")
		c.expect("slowlog reset", "OK")
		c.expect("slowlog get", "[]")
	})
}

func TestCommandDescribesKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.expect("command getkeys mset a 1 b 2", "[a b]")
		c.expect("command getkeys xreadgroup group streams c streams a b > >", "[a b]")
		c.expect("command getkeys ping", "-ERR The command has no key arguments")
		c.expect("command list filterby pattern mse?", "[mset]")
		c.expect("command info lpush mset", "[nil [mset -3 [write] 1 -1 2 [@write] [] [[flags [RW] begin_search [type index spec [index 1]] "+
			"find_keys [type range spec [lastkey -1 keystep 2 limit 0]]]] []]]")
		c.expect("client id 1", "-ERR wrong number of arguments for 'client|id' command")
	})
}

func TestStringArgumentsAreCheckedInRedisOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.fill()
		for command, want := range map[string]string{
			"set b v ex 5 ex 100": "OK", "set b v ex 5 px 100": "-" + errSyntax, "getex new pxat 0": "nil",
			"getex s x": "-" + errSyntax, "getex s ex 0": "-WRONGTYPE", "expire a x y": "-ERR Unsupported option y",
			"setrange s -1 v": "-" + errOffset, "setrange s 0 v": "-WRONGTYPE", "getrange s 0 x": "-" + errInteger,
			"getrange s 0 1": "-WRONGTYPE", "incrby s x": "-" + errInteger, "decrby s 1": "-WRONGTYPE",
		} {
			c.expect(command, want)
		}
	})
}
