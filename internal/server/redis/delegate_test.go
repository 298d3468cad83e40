package redis

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// brokerPair is a cluster of two brokers, of which one leads the strings.
type brokerPair struct {
	t                *testing.T
	leader, follower *testBroker

	mu    sync.Mutex
	links []net.Conn
	// ran counts the transactions that the leader has answered for the follower. after runs before each response.
	ran   int
	after func()
}

func newBrokerPair(t *testing.T) *brokerPair {
	p, pipes := &brokerPair{t: t}, pipenet.New()
	dial := func(ctx context.Context, network, to string) (net.Conn, error) {
		nc, err := pipes.Dial(ctx, network, to)
		if p.mu.Lock(); err == nil {
			p.links = append(p.links, nc)
		}
		p.mu.Unlock()
		return nc, err
	}
	open := func(name string, join ...string) *testBroker {
		addr := name + ":1"
		b := openMember(t, &node.ClusterConfig{
			Name: name, Listener: pipes.Listen(addr), Peer: addr, Client: name + ":2", Secret: []byte("a secret of the tests"), Dial: dial, Join: join,
		})
		if err := b.node.Joined(t.Context()); err != nil {
			t.Fatal(err)
		}
		return b
	}
	p.leader = open("a")
	p.follower = open("b", "a:1")
	if err := serviceOf(p.leader).NewRedisStore(t.Context(), api.RedisConfig{}).CreateTopics(t.Context()); err != nil {
		t.Fatal(err)
	}
	virtual.Sleep(time.Second)
	if p.follower.node.Delegation.Target(api.RedisStringTopic, nil).IsZero() {
		p.leader, p.follower = p.follower, p.leader
	}
	return p
}

func delegatingService(b *testBroker) *api.Service {
	return api.New(api.Config{Backend: backendOf(b), Delegation: b.node.Delegation})
}

// serveLeader starts the leader's Redis server.
func (p *brokerPair) serveLeader() *pipeClient {
	service := delegatingService(p.leader)
	c := newServer(p.t, Config{Service: service})
	service.ServeRedis(c.server.store, func(tenant string, r *api.Redis, b *api.RedisBlock, watches []api.RedisWatch) api.RedisResult {
		res := c.server.runDelegated(tenant, r, b, watches)
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(res.Reply) > 0 {
			p.ran++
		}
		if p.after != nil {
			p.after()
		}
		return res
	})
	return c
}

// expect runs a command, and checks its reply and whether the leader has run it.
func (p *brokerPair) expect(c *pipeClient, command, want string, onLeader bool) {
	p.t.Helper()
	c.expect(command, want)
	p.mu.Lock()
	defer p.mu.Unlock()
	if ran := p.ran > 0; ran != onLeader {
		p.t.Errorf("%.80s: ran on the leader: %v, want %v", command, ran, onLeader)
	}
	p.ran = 0
}

const incrScript = "return(redis.call('incr',KEYS[1]))"

func TestTransactionsRunOnLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newBrokerPair(t)
		c := newServer(t, Config{Service: delegatingService(p.follower)})
		p.expect(c, "eval "+incrScript+" 1 n", "1", false) // the leader has no Redis server yet
		leader := p.serveLeader()
		virtual.Sleep(time.Minute)
		sha := string(sha1Hex([]byte(incrScript)))
		p.expect(c, "evalsha "+sha+" 1 n", "2", true)
		leader.expect("script exists "+sha, "[0]")
		c.expect("script flush", "OK")
		p.expect(c, "evalsha "+sha+" 1 n", "-NOSCRIPT", false)
		p.expect(c, "eval_ro return(redis.call('get',KEYS[1])) 1 n", "2", false)
		p.expect(c, "eval redis.call('incr','n')error('stop') 1 n", "-ERR", true)

		for _, changed := range []bool{true, false} {
			for _, command := range []string{"watch n missing", "multi", "eval " + incrScript + " 1 n", "get n"} {
				c.do(command)
			}
			want, cached := "[4 4]", "[1]"
			if changed {
				want, cached = "nil", "[0]"
				leader.expect("set n 3", "OK")
			}
			p.expect(c, "exec", want, true)
			c.expect("script exists "+sha, cached)
		}

		// The leader declines these after their increment, which must not count.
		for script, want := range map[string]string{"for i=1,3e6 do end return 1": "1", "return string.rep('x',70000)": strings.Repeat("x", 70000)} {
			sha := c.pipeline(fmt.Sprintf("script load %q", "redis.call('incr','n') "+script))[0]
			p.expect(c, "evalsha "+sha+" 1 n", want, false)
		}
		c.expect("get n", "6")
	})
}

func TestLeaderKeepsPermissionsAndQuotasOfClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newBrokerPair(t)
		p.serveLeader()
		c := newServer(t, Config{Service: secureService(t, p.follower)})
		virtual.Sleep(time.Second)
		const publish = "eval redis.call('incr','n')return(redis.pcall('publish','news','x')) 1 n"
		c.expect("auth default", "OK")
		p.expect(c, publish, "0", true)
		c.expect("auth strings", "OK")
		p.expect(c, "eval "+incrScript+" 1 n", "2", true)
		p.expect(c, publish, "-NOPERM", false)
		p.expect(c, "eval return(redis.call('del','n')) 1 n", "-NOPERM", false) // DEL also applies to streams
		c.expect("auth read-script", "OK")
		p.expect(c, "eval "+incrScript+" 1 n", "-NOPERM", false)
		c.expect("get n", "3")

		const write = "eval return(redis.call('set',KEYS[1],string.rep('x',ARGV[1]))) 1 k "
		c.expect("auth small", "OK")
		p.expect(c, write+"2000000", "-OOM", false)
		c.expect("auth limited", "OK")
		for range 10 {
			p.expect(c, write+"10000", "OK", true)
		}
		began := time.Now()
		for range 10 {
			p.expect(c, write+"10000", "OK", true)
		}
		if took := time.Since(began); took < 800*time.Millisecond {
			t.Errorf("100,000 bytes beyond the burst took %v at 100,000 bytes a second", took)
		}
	})
}

func TestScriptWithLostResponseIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newBrokerPair(t)
		p.serveLeader()
		c := newServer(t, Config{Service: delegatingService(p.follower)})
		p.mu.Lock()
		p.after = func() {
			for _, nc := range p.links {
				_ = nc.Close()
			}
		}
		p.mu.Unlock()
		if got := c.do("eval " + incrScript + " 1 n"); !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, " may ") {
			t.Errorf("got %s, want an unknown outcome", got)
		}
		c.expect("get n", "1")
	})
}

func TestScriptThatTimesOutIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newBrokerPair(t)
		p.serveLeader()
		c := newServer(t, Config{Service: delegatingService(p.follower)})
		answer := make(chan struct{})
		defer close(answer)
		p.mu.Lock()
		p.after = func() {
			p.mu.Unlock()
			<-answer
			p.mu.Lock()
		}
		p.mu.Unlock()
		if got := c.do("eval " + incrScript + " 1 n"); !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, " may ") {
			t.Errorf("got %s, want an unknown outcome", got)
		}
		c.expect("get n", "1")
	})
}
