//go:build ci

package backup_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// server is a broker with native, HTTP and Redis servers on loopback, and a disk in memory.
type server struct {
	t                               *testing.T
	nativeAddr, httpAddr, redisAddr string
	// adminURL is set if the broker created a first administrator.
	adminURL string
}

func newDisk() *faultfs.FS { return faultfs.New(faultfs.Config{}) }

// serve runs a broker on the directory /data of a disk until the test ends. Its clock is ahead by skew.
func serve(t *testing.T, disk *faultfs.FS, secure bool, skew time.Duration, changes ...func(*daemon.Config)) *server {
	t.Helper()
	s, ready, ended := &server{t: t}, make(chan bool, 1), make(chan error, 1)
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		cfg := daemon.Config{
			Node: node.Config{
				Dir: "/data", FS: disk, Store: storage.Config{JournalFileBytes: 1 << 20}, Clock: func() time.Time { return time.Now().Add(skew) },
			},
			Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Redis: "127.0.0.1:0", Secure: secure,
			FirstAdmin: func(url string) (func(), error) { s.adminURL = url; return func() {}, nil },
			Ready: func(at daemon.Addresses) {
				s.nativeAddr, s.httpAddr, s.redisAddr = at.Native.String(), at.HTTP.String(), at.Redis.String()
				ready <- true
			},
		}
		for _, change := range changes {
			change(&cfg)
		}
		ended <- daemon.Run(ctx, cfg)
		close(ready)
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	if !<-ready {
		t.Fatal("the broker did not start")
	}
	if !secure {
		s.redis("EXISTS ready") // waits for the Redis topics, which are created after the broker is ready
	}
	return s
}

func dial(t *testing.T, addr string) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), addr)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// streamResponse is a response of the Durable Streams protocol.
type streamResponse struct {
	code       int
	body, next string
	closed     bool
}

// stream sends a request for a text stream. Headers are pairs of name and value.
func (s *server) stream(method, path, body string, headers ...string) streamResponse {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.httpAddr+"/v1/stream/"+path, strings.NewReader(body))
	must(s.t, err)
	req.Close = true
	req.Header.Set("Content-Type", "text/plain")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	must(s.t, err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	must(s.t, err)
	if resp.StatusCode >= 300 {
		return streamResponse{code: resp.StatusCode}
	}
	return streamResponse{resp.StatusCode, string(got), resp.Header.Get("Stream-Next-Offset"), resp.Header.Get("Stream-Closed") == "true"}
}

var redisLengths = regexp.MustCompile(`(?m)^[*$]\d+\r\n`)

// redis sends one command that must succeed, and returns the values in its reply, separated by spaces.
func (s *server) redis(command string) string {
	s.t.Helper()
	conn, err := net.Dial("tcp", s.redisAddr)
	must(s.t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "%s\r\nQUIT\r\n", command)
	reply, err := io.ReadAll(conn)
	if err != nil || strings.HasPrefix(string(reply), "-") {
		s.t.Fatalf("%s: %s, %v", command, reply, err)
	}
	return strings.Join(strings.Fields(redisLengths.ReplaceAllString(strings.TrimSuffix(string(reply), "+OK\r\n"), "")), " ")
}
