package httpfront_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
)

// brokers is an in-process cluster in which each broker has an HTTP server.
type brokers struct {
	t      *testing.T
	urls   []string
	stop   []func()
	client *http.Client
}

// startCluster starts n brokers on an in-memory network, for use in a synctest bubble.
func startCluster(t *testing.T, n int) *brokers {
	t.Helper()
	network := pipenet.New()
	c := &brokers{t: t, client: &http.Client{Transport: &http.Transport{DialContext: network.Dial}}}
	t.Cleanup(c.client.CloseIdleConnections)
	store := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
	var first string
	for i := range n {
		host := fmt.Sprint("127.0.0.", 1+i)
		peer := host + ":4601"
		cfg := daemon.Config{
			Node:   node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: store},
			Listen: host + ":4600", HTTP: host + ":4680",
			OpenListener: func(addr string) (net.Listener, error) { return network.Listen(addr), nil },
			Cluster:      &daemon.ClusterConfig{Name: fmt.Sprint("n", i), Peer: peer, Secret: []byte("a secret of the test"), Dial: network.Dial},
		}
		if first == "" {
			first = peer
		} else {
			cfg.Cluster.Join = []string{first}
		}
		ready, ended := make(chan string, 1), make(chan error, 1)
		cfg.Ready = func(at daemon.Addresses) { ready <- at.HTTP.String() }
		ctx, cancel := context.WithCancel(context.Background())
		go func() { ended <- daemon.Run(ctx, cfg) }()
		stopped := false
		stop := func() {
			if !stopped {
				stopped = true
				cancel()
				<-ended // ignore the error: the last node has no peers left for a clean shutdown
			}
		}
		t.Cleanup(stop)
		select {
		case addr := <-ready:
			c.urls, c.stop = append(c.urls, "http://"+addr), append(c.stop, stop)
		case err := <-ended:
			t.Fatalf("node %d has ended: %v", i, err)
		}
	}
	return c
}

// do sends a request to a broker and returns the body. It retries network errors and retryable problems for up
// to a minute.
func (c *brokers) do(node int, method, path, body string, headers ...string) string {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; tasks.Pause(c.t.Context(), 50*time.Millisecond) {
		req, err := http.NewRequestWithContext(c.t.Context(), method, c.urls[node]+path, strings.NewReader(body))
		if err != nil {
			c.t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		text := ""
		resp, err := c.client.Do(req)
		if err == nil {
			b, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if text = string(b); resp.StatusCode < 300 {
				return text
			}
		}
		if time.Now().After(deadline) || err == nil && !strings.Contains(text, `"again":true`) {
			c.t.Fatalf("%s %s at %d: %v %s", method, path, node, err, text)
		}
	}
}

func TestMissingNodeOrVnodeIsNotFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1)
		for _, route := range []string{"DELETE nodes/n9", "POST nodes/n9/drain", "POST nodes/n9/undrain", "POST vnodes/9/split"} {
			method, path, _ := strings.Cut(route, " ")
			req, err := http.NewRequestWithContext(t.Context(), method, c.urls[0]+"/v1/cluster/"+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := c.client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			if resp.Body.Close(); resp.StatusCode != http.StatusNotFound || !strings.Contains(string(body), "not found: see") {
				t.Errorf("%s: got %s %s, want 404", route, resp.Status, body)
			}
		}
	})
}

// No client state is local to one broker, so each request can go to a different one, even after the previous
// broker has stopped.
func TestAnyBrokerServesNextRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.do(0, "PUT", "/v1/topics/orders", `{"settings":{"replicas":"3"}}`)
		for i := range 9 {
			for node := range 2 { // retry on another node, as if the first response were lost
				c.do((i+node)%3, "POST", "/v1/topics/orders/records", fmt.Sprint(i), "Idempotency-Key", fmt.Sprint("order-", i))
			}
		}
		job := c.do(1, "POST", "/v1/topics/orders/queues/mail/claim?wait=20s", "")
		var claimed struct{ Receipt string }
		if err := json.Unmarshal([]byte(job), &claimed); err != nil {
			t.Fatalf("claimed %s: %v", job, err)
		}
		c.do(2, "POST", "/v1/topics/orders/queues/mail/settle", fmt.Sprintf(`{"ack":[%q]}`, claimed.Receipt))

		read, done := map[string]int{}, ""
		for i := 0; len(read) < 9; i++ {
			if i == 2 {
				c.stop[0]()
			}
			node := i % 3
			if i >= 2 {
				node = 1 + i%2
			}
			answer := c.do(node, "POST", "/v1/topics/orders/groups/audit/next", fmt.Sprintf(`{"done":%q,"max":2,"wait":"5s","session":"1m"}`, done))
			for line := range strings.Lines(answer) {
				var o struct{ Type, Value, Cursor string }
				if err := json.Unmarshal([]byte(line), &o); err != nil {
					t.Fatalf("%s: %v", line, err)
				}
				if o.Type == "record" {
					read[o.Value]++
				} else {
					done = o.Cursor
				}
			}
		}
		for value, n := range read {
			if n != 1 {
				t.Errorf("record %s was read %d times", value, n)
			}
		}
	})
}
