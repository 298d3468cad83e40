package redis

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// transact runs commands between MULTI and EXEC, and returns the reply to EXEC.
func (c *pipeClient) transact(commands ...string) string {
	c.t.Helper()
	c.expect("multi", "OK")
	for _, command := range commands {
		c.do(command)
	}
	return c.do("exec")
}

func (c *pipeClient) expectTransaction(want string, commands ...string) {
	c.t.Helper()
	if got := c.transact(commands...); got != want && !(want[0] == '-' && strings.HasPrefix(got, want)) {
		c.t.Errorf("%.80q: got %.200s, want %s", commands, got, want)
	}
}

// eval runs a script, which may contain spaces, and returns its reply.
func (c *pipeClient) eval(script string, keys ...string) string {
	c.t.Helper()
	var request reply
	request.texts(append([]string{"eval", script, strconv.Itoa(len(keys))}, keys...)...)
	if _, err := c.nc.Write(request.buf); err != nil {
		c.t.Fatal(err)
	}
	return c.read()
}

func TestWatchNoticesEveryChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c, other := newServer(t, Config{Service: serviceOf(broker)}), newServer(t, Config{Service: serviceOf(broker)})
		compact := func() {
			if err := broker.node.Topics.Admin().CompactTopic(t.Context(), api.RedisStringTopic); err != nil {
				t.Fatal(err)
			}
			tasks.Pause(t.Context(), time.Hour)
		}
		for _, x := range []struct {
			name, before string
			change       func()
			want         string
		}{
			{"another key", "del k", func() { other.do("incr unrelated") }, "[OK]"},
			{"compaction", "set k 1", compact, "[OK]"},
			{"same value", "set k 1", func() { other.do("set k 1") }, "nil"},
			{"expiry", "set k 1 px 500", func() { tasks.Pause(t.Context(), time.Second) }, "nil"},
			{"came and went", "del k", func() { other.do("set k 1"); other.do("del k") }, "nil"},
			{"came and went at once", "del k", func() { other.transact("set k 1", "del k") }, "nil"},
			{"came and expired", "del k", func() { other.do("set k 1 px 1"); tasks.Pause(t.Context(), time.Second) }, "nil"},
			{"tombstone was trimmed", "del k", func() { other.do("set k 1"); other.do("del k"); compact() }, "nil"},
			{"became a stream", "del k", func() { other.do("xadd k * f v") }, "nil"},
		} {
			c.do(x.before)
			c.expect("watch k", "OK")
			x.change()
			if got := c.transact("set result 1"); got != x.want {
				t.Errorf("%s: EXEC returned %s, want %s", x.name, got, x.want)
			}
		}
	})
}

// Two servers stand for two brokers. Scripts move amounts between keys, while plain commands change and read them.
func TestTransactionsAreIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		servers := []*pipeClient{newServer(t, Config{Service: serviceOf(broker)}), newServer(t, Config{Service: serviceOf(broker)})}
		servers[0].expect("mset a 0 b 0", "OK")
		const clients, rounds = 8, 20
		var all sync.WaitGroup
		for i := range clients {
			c := connect(t, servers[i%2].server)
			all.Go(func() {
				for range rounds {
					c.eval("redis.call('set', 'a', redis.call('get', 'a') + 1) redis.call('decr', 'b') redis.call('incr', 'n')", "a")
					c.do("incr n")
					c.transact("decr b", "incr a")
					var a, b int
					got := c.do("mget a b")
					if _, err := fmt.Sscanf(got, "[%d %d]", &a, &b); err != nil || a != -b {
						t.Errorf("MGET returned %s", got)
					}
				}
			})
		}
		all.Wait()
		servers[0].expect("mget a n", fmt.Sprint([]int{2 * clients * rounds, 2 * clients * rounds}))
	})
}

// tearingBroker reads one key at a time, and calls between after each read.
type tearingBroker struct {
	*testBroker
	between func()
}

func (b *tearingBroker) ReadKeys(r *kv.ReadBatch) bool {
	r.MaxBytes = 1
	defer b.between()
	return b.testBroker.ReadKeys(r)
}

func TestReadsOfSeveralKeysAreSnapshots(t *testing.T) {
	for _, command := range []string{"mget a b", "eval_ro return(redis.call('mget','a','b')) 0"} {
		synctest.Test(t, func(t *testing.T) {
			broker, writes := openBroker(t), 0
			writer := newServer(t, Config{Service: serviceOf(broker)})
			writer.expect("mset a 0 b 0", "OK")
			reader := newServer(t, Config{Service: serviceOf(&tearingBroker{broker, func() {
				if writes++; writes <= 4 {
					writer.do(fmt.Sprintf("mset a %d b %[1]d", writes))
				}
			}})})
			reader.expect(command, "[4 4]")
		})
	}
}

// slowBroker counts the writes, and delays each as a disk would.
type slowBroker struct {
	*testBroker
	writes atomic.Int64
}

func (b *slowBroker) WriteKeys(batches ...*kv.WriteBatch) {
	b.writes.Add(int64(len(batches)))
	time.AfterFunc(time.Millisecond, func() { b.testBroker.WriteKeys(batches...) })
}

func TestScriptsOnOneKeyShareWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := &slowBroker{testBroker: openBroker(t)}
		first := newServer(t, Config{Service: serviceOf(broker)})
		const clients, each = 50, 10
		var all sync.WaitGroup
		var results sync.Map
		for range clients {
			c := connect(t, first.server)
			all.Go(func() {
				for range each {
					if got, repeated := results.LoadOrStore(c.eval("return redis.call('incr', KEYS[1])", "n"), 0); repeated {
						t.Errorf("two scripts returned %v", got)
					}
				}
			})
		}
		all.Wait()
		if first.expect("get n", strconv.Itoa(clients*each)); broker.writes.Load() > 3*each {
			t.Errorf("%d scripts took %d writes, want at most %d", clients*each, broker.writes.Load(), 3*each)
		}
	})
}

func TestDistantScriptIsNotStarvedByBusyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		near, slow := newServer(t, Config{Service: serviceOf(broker)}), &slowBroker{testBroker: broker}
		distant := newServer(t, Config{Service: serviceOf(slow)})
		var stop atomic.Bool
		var all sync.WaitGroup
		all.Go(func() {
			for ; !stop.Load(); tasks.Pause(t.Context(), 700*time.Microsecond) {
				near.do("incr n")
			}
		})
		got := distant.eval("redis.call('incr', KEYS[1]) return 'done'", "n")
		if stop.Store(true); got != "done" || slow.writes.Load() > 2 {
			t.Errorf("got %s after %d attempts, want at most 2", got, slow.writes.Load())
		}
		all.Wait()
	})
}

func TestSeveralRangesRejectSeveralKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		alter := func(ranges string) {
			if _, err := broker.node.Topics.Admin().AlterTopic(t.Context(), api.RedisStringTopic, map[string]string{"max-ranges": ranges}); err != nil {
				t.Fatal(err)
			}
		}
		check := func() {
			t.Helper()
			c.expect("mset a 1 b 2 c 3 d 4", "OK")
			c.expectTransaction("-CROSSSLOT", "incr a", "incr b")
			c.expect("rename a b", "-CROSSSLOT")
			c.expect("eval redis.call('incr','a')redis.pcall('incr','b') 1 a", "-CROSSSLOT")
			c.expect("watch b", "OK")
			c.expectTransaction("-CROSSSLOT", "incr a")
			c.expectTransaction("[2 3]", "incr a", "incr a")
			c.expect("mget a b c d", "[3 2 3 4]")
			c.expect("del a b c d", "4")
		}
		alter("4")
		check()
		if err := broker.node.Topics.Admin().SplitTopic(t.Context(), api.RedisStringTopic, nil); err != nil {
			t.Fatal(err)
		}
		check()
	})
}

func TestRejectedTransactionHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.expect("xadd s 1-1 f v", "1-1")
		c.expectTransaction("-ERR a transaction or script can read and change at most", "incr n", "setrange a 5000000 x", "setrange b 5000000 x")
		c.expectTransaction("-ERR key must be at most", "incr n", "get "+strings.Repeat("k", 5000))
		c.expectTransaction("-ERR a stream cannot be", "incr n", "del s")
		c.expectTransaction("-EXECABORT", "incr n", "xadd s * f v")
		c.expect("mset n 1 "+strings.Repeat("k", 5000)+" 2", "-ERR")
		c.expect("watch s", "-ERR WATCH is not supported for streams")
		c.expect("exists n a b", "0")
		if got := c.server.CommandBytes(); got != 0 {
			t.Errorf("%d bytes of memory are still reserved", got)
		}
	})
}

func TestMessageIsPublishedOnceAfterCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		subscriber := connect(t, c.server)
		subscriber.expect("subscribe news", "[subscribe news 1]")
		c.expect("watch k", "OK")
		c.expect("set k 1", "OK")
		c.expectTransaction("nil", "publish news aborted")
		c.expectTransaction("[1 2]", "publish news committed", "incr k")
		c.expect("publish news last", "1")
		if got, want := subscriber.read()+subscriber.read(), "[message news committed][message news last]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestRunawayScriptFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := &slowBroker{testBroker: openBroker(t)}
		first := newServer(t, Config{Service: serviceOf(broker)})
		var all sync.WaitGroup
		for i := range 6 { // all but the first share a commit
			c := connect(t, first.server)
			all.Go(func() {
				if i != 3 {
					c.eval("redis.call('incr', KEYS[1])", "n")
				} else if got := c.eval("redis.call('incrby', KEYS[1], 100) pcall(string.rep, 'x', 1e9)", "n"); !strings.Contains(got, "memory limit") {
					t.Errorf("got %s, want an error about the memory limit", got)
				}
			})
			synctest.Wait()
		}
		all.Wait()
		first.expect("get n", "5")
	})
}

func TestScriptsNeedTheirOwnPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		c.expect("auth default", "OK")
		sha := c.do("script load return(1)")
		for _, who := range []string{"read-write", "acme-admin"} {
			c.expect("auth "+who, "OK")
			for _, command := range []string{"eval return(1) 0", "evalsha_ro " + sha + " 0", "script load return(1)", "script flush"} {
				c.expect(command, "-NOPERM")
				c.expectTransaction("-EXECABORT", command)
			}
			c.expectTransaction("[1]", "incr n")
		}
		c.expect("auth acme", "OK")
		c.expect("evalsha "+sha+" 0", "-NOSCRIPT")
		c.expect("eval return(redis.call('incr','n')) 0", "2")

		c.expect("auth read-script", "OK")
		c.expect("eval return(redis.call('get','n')) 0", "1")
		c.expect("eval return(redis.call('incr','n')) 0", "-NOPERM")
		c.expect("eval return(redis.call('publish','a','b')) 0", "-NOPERM")
		c.expectTransaction("-EXECABORT", "get n", "del n")
		c.expect("auth write", "OK")
		c.expect("watch n", "-NOPERM")
		c.expect("rename n m", "-NOPERM")
		c.expectTransaction("-EXECABORT", "set m 1", "get n")
		c.expect("msetnx x 1 y 2", "1")
	})
}

func TestScriptCacheEvictsEvaluatedScriptsFirst(t *testing.T) {
	var c scriptCache
	c.add(&script{sha: "loaded", size: maxScriptBytes / 2}, true)
	for i := range 3 {
		c.add(&script{sha: strconv.Itoa(i), size: maxScriptBytes / 4}, false)
	}
	for sha, want := range map[string]bool{"loaded": true, "0": false, "1": true, "2": true} {
		if got := c.find([]byte(sha)) != nil; got != want {
			t.Errorf("script %s is cached: got %v, want %v", sha, got, want)
		}
	}
}

func TestWatchSurvivesLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		for _, x := range []struct{ login, command, want string }{
			{"default", "get k", "[OK]"},
			{"default", "incr k", "nil"},
			{"read-write", "incr k", "nil"},
			{"acme", "get k", "nil"},
		} {
			c.expect("auth default", "OK")
			c.expect("watch k", "OK")
			c.expect("auth "+x.login, "OK")
			c.do(x.command)
			c.expectTransaction(x.want, "set result 1")
			c.expectTransaction("[OK]", "set result 1")
		}
	})
}

func TestScriptCacheChangesOnlyOnCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		old, added := c.do("script load return(1)"), string(sha1Hex([]byte("return(2)")))
		exists := "script exists " + old + " " + added
		commands := []string{"evalsha " + old + " 0", "script flush", "script load return(2)", "evalsha " + added + " 0", exists}
		c.expect("watch k", "OK")
		c.expect("set k 1", "OK")
		c.expectTransaction("nil", commands...)
		c.expect(exists, "[1 0]")
		c.expectTransaction("[1 OK "+added+" 2 [0 1]]", commands...)
		c.expect(exists, "[0 1]")
	})
}

// readHookBroker calls before at the start of each read.
type readHookBroker struct {
	*testBroker
	before func()
}

func (b *readHookBroker) ReadKeys(r *kv.ReadBatch) bool {
	b.before()
	return b.testBroker.ReadKeys(r)
}

func TestTransactionsReadKeysInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		c := newServer(t, Config{Service: serviceOf(&readHookBroker{openBroker(t), func() { reads.Add(1) }})})
		check := func(what string) {
			if got := reads.Swap(0); got > 20 {
				t.Errorf("%s took %d reads, want at most 20", what, got)
			}
		}
		const n = 300
		keys := fmt.Sprintf("local keys = {} for i = 1, %d do keys[i] = 'k' .. i end ", n)
		if got := c.eval(keys + `local pairs = {}
			for i, key in ipairs(keys) do pairs[2*i-1], pairs[2*i] = key, string.rep('v', 20000 + i) end
			return redis.call('mset', unpack(pairs))`); got != "OK" {
			t.Fatalf("MSET returned %s", got)
		}
		check("MSET in a script")

		var commands, lengths []string
		for i := 1; i <= n; i++ {
			commands, lengths = append(commands, fmt.Sprint("strlen k", i)), append(lengths, strconv.Itoa(20000+i))
		}
		c.expectTransaction(fmt.Sprint(lengths), commands...)
		check("a transaction that reads 6 MB")

		// Reading ahead must not replace a value that the script has written.
		if got := c.eval(keys + `redis.call('set', 'k9', 'new')
			local values = redis.call('mget', unpack(keys))
			return {values[9], #values[300]}`); got != "[new 20300]" {
			t.Errorf("MGET returned %.100s", got)
		}
		check("MGET in a script")
	})
}

func TestSlowTransactionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(&readHookBroker{openBroker(t), func() { tasks.Pause(t.Context(), 3*time.Second) }})})
		c.expectTransaction("-ERR the transaction did not finish", "eval redis.call('get','a')redis.call('get','b') 0", "set k 1")
		c.expect("get k", "nil")
	})
}

func TestAbortedTransactionCountsAgainstQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		c.expect("auth limited", "OK")
		c.expect("watch k", "OK")
		c.expect("set k 1", "OK")
		c.expectTransaction("nil", "setrange large 1000000 x")
		c.expectTransaction("-TRYAGAIN", "setrange large 1000000 x")
	})
}

func TestScriptsObeyStorageQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		c.expect("auth small", "OK")
		c.expect("mset lock 1 other 1", "OK")
		c.expect("setrange large 2000000 x", "2000001")
		virtual.Sleep(time.Minute)

		// The script cannot catch the error, and its earlier deletion is undone.
		c.expect("eval redis.call('del','lock')redis.pcall('set','k',1) 0", "-OOM")
		c.expectTransaction("-OOM", "del lock", "incr k")
		c.expect("rename lock k", "-OOM")
		c.expect("mget lock k", "[1 nil]")

		// Reading and deleting still work, so a lock can be released.
		c.expect("eval return(redis.call('get','lock')and(redis.call('del','lock'))) 0", "1")
		c.expectTransaction("[1 1]", "get other", "del other")
	})
}

func TestTransactionMustFitStorageQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: secureService(t, openBroker(t))})
		c.expect("auth small", "OK")
		c.expectTransaction("-OOM", "setrange a 400000 x", "setrange b 400000 x", "setrange c 400000 x")
		if got := c.eval("for _, k in ipairs{'a', 'b', 'c'} do redis.call('setrange', k, 400000, 'x') end"); !strings.HasPrefix(got, "-OOM") {
			t.Errorf("the script returned %q, want OOM", got)
		}
		c.expect("exists a b c", "0")

		// The rejected bytes are not counted, and only the last value of a key is stored.
		c.expectTransaction("[400001 400001 400001]", "setrange a 400000 x", "setrange a 0 y", "setrange a 1 z")
		c.expectTransaction("[400001 400001]", "strlen a", "setrange b 400000 x")
		c.expectTransaction("-OOM", "setrange c 400000 x")
		c.expect("set d 1", "OK")
	})
}
