//go:build ci

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// reconnectingClient is an HTTP and Redis client that moves to the next node when its connection fails, and repeats
// the request there. Any error response fails the test.
type reconnectingClient struct {
	t     *testing.T
	name  string
	nodes []*machine
	// at is the index of the node in use. The test sets it to send the client back to a restarted node.
	at     atomic.Int64
	rounds atomic.Int64
	http   http.Client
	redis  redisClient
	// done is the token of a group member's last batch.
	done string
}

func (r *reconnectingClient) node() *machine { return r.nodes[int(r.at.Load())%len(r.nodes)] }

// request sends an HTTP request and returns the response's lines, each decoded as a JSON object.
func (r *reconnectingClient) request(method, path, body string) (lines []map[string]any) {
	for ; r.t.Context().Err() == nil; r.at.Add(1) {
		m := r.node()
		q, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+m.http+"/v1/topics/"+path, strings.NewReader(body))
		if err != nil {
			r.t.Error(err)
			return nil
		}
		res, err := r.http.Do(q)
		if err != nil {
			continue
		}
		text, err := io.ReadAll(res.Body)
		if _ = res.Body.Close(); err != nil || res.StatusCode >= http.StatusBadRequest {
			r.t.Errorf("%s %s through %s at %s: %s %s, %v", method, path, m.name, time.Now().UTC().Format(time.StampMilli), res.Status, text, err)
			return nil
		}
		for line := range strings.Lines(string(text)) {
			var object map[string]any
			if json.Unmarshal([]byte(line), &object) == nil {
				lines = append(lines, object)
			}
		}
		return lines
	}
	return nil
}

// command sends a Redis command.
func (r *reconnectingClient) command(args ...string) {
	for ; r.t.Context().Err() == nil; r.at.Add(1) {
		m := r.node()
		if r.redis.conn != nil && r.redis.addr != m.redis {
			_ = r.redis.conn.Close()
			r.redis.conn = nil
		}
		r.redis.addr = m.redis
		if _, err := r.redis.do(args...); err == nil {
			return
		} else if r.redis.conn != nil { // do closes the connection unless the error is a reply
			r.t.Errorf("%q through %s: %v", args, m.name, err)
			return
		}
	}
}

// rollingWorkloads holds one round of each kind of client.
var rollingWorkloads = map[string]func(r *reconnectingClient){
	"http-log": func(r *reconnectingClient) {
		r.request("POST", "log/records?key=k", "v")
		r.request("GET", "log/records?from=start&max=1", "")
	},
	"http-poll": func(r *reconnectingClient) { r.request("GET", "empty/records?from=end&wait=200ms", "") },
	"http-keys": func(r *reconnectingClient) {
		r.request("PUT", "cache/keys/"+r.name, "v")
		r.request("GET", "cache/keys/"+r.name, "")
		r.request("POST", "counter/keys/k/add?delta=1", "")
	},
	"http-queue": func(r *reconnectingClient) {
		for _, line := range r.request("POST", "log/queues/q/claim?max=10&wait=200ms&lease=5m", "") {
			if receipt, ok := line["receipt"].(string); ok {
				r.request("POST", "log/queues/q/settle", fmt.Sprintf(`{"ack":[%q]}`, receipt))
			}
		}
	},
	"http-group": func(r *reconnectingClient) {
		body := fmt.Sprintf(`{"member":%q,"session":"5m","wait":"200ms"}`, r.name)
		if r.done != "" {
			body = fmt.Sprintf(`{"done":%q,"wait":"200ms"}`, r.done)
		}
		for _, line := range r.request("POST", "log/groups/"+r.name+"/next", body) {
			if line["type"] == "cursor" {
				r.done, _ = line["cursor"].(string)
			}
		}
	},
	"redis-keys": func(r *reconnectingClient) {
		r.command("set", r.name, "v")
		r.command("get", r.name)
		r.command("incr", "count")
	},
	"redis-stream": func(r *reconnectingClient) {
		r.command("xadd", "stream", "*", "n", r.name)
		r.command("xlen", "stream")
	},
	"redis-block": func(r *reconnectingClient) { r.command("xread", "block", "200", "streams", "empty", "$") },
}

func TestRollingRestartShowsNoErrorToReconnectingClients(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t, dir: t.TempDir()}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.extra = []string{"--redis", m.redis}
	}
	c.start(c.nodes...)
	c.status("three nodes", allAlive(3))
	for name, typ := range map[string]string{"log": "log", "empty": "log", "cache": "cache", "counter": "counter"} {
		if _, err := c.dial().Admin().CreateTopic(t.Context(), name, client.TopicConfig{Type: typ}); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range c.nodes {
		first := redisClient{addr: m.redis}
		eventually(t, "the Redis topics on "+m.name, func() bool {
			_, err := first.do("exists", "k")
			return err == nil
		})
		_ = first.conn.Close()
	}

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var clients []*reconnectingClient
	for kind, round := range rollingWorkloads {
		for i := range c.nodes {
			r := &reconnectingClient{t: t, name: fmt.Sprint(kind, "-", i), nodes: c.nodes}
			r.http.Transport = &http.Transport{}
			r.at.Store(int64(i))
			clients = append(clients, r)
			running.Go(func() {
				for ctx.Err() == nil && !t.Failed() {
					round(r)
					r.rounds.Add(1)
				}
			})
		}
	}
	awaitProgress := func() {
		for _, r := range clients {
			before := r.rounds.Load()
			eventually(t, "requests of "+r.name, func() bool { return t.Failed() || r.rounds.Load() > before })
		}
	}
	healthy := func(s *client.ClusterStatus) bool { return allAlive(3)(s) && s.UnhealthyTopics == 0 }
	for _, m := range c.nodes {
		c.status("copies of all topics", healthy)
		awaitProgress()
		if err := m.Stop(waitTimeout); err != nil {
			t.Error(err)
		}
		awaitProgress()
		c.start(m)
		for i, r := range clients { // a load balancer sends clients to the node as soon as it is ready
			r.at.Store(int64(i % len(c.nodes)))
		}
	}
	awaitProgress()
}
