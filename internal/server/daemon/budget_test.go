//go:build ci

package daemon

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

func TestPortsShareConnectionLimitAndReportMemory(t *testing.T) {
	const limit = 4
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Redis = "127.0.0.1:0"
	var err error
	if cfg.Node.Memory, err = membudget.Divide(256<<20, membudget.Servers{HTTP: true, Redis: true}); err != nil {
		t.Fatal(err)
	}
	cfg.Node.Memory.Connections = limit * membudget.ConnectionBytes
	d := run(t, cfg)

	// redisLine connects, sends command, and returns the first line that the server sends.
	redisLine := func(command string) string {
		conn, err := net.Dial("tcp", d.redis)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(testTimeout))
		_, _ = io.WriteString(conn, command) // a failure shows in the reply
		line, _ := bufio.NewReader(conn).ReadString('\n')
		return line
	}
	get := func(path string) string {
		resp, err := http.Get("http://" + d.http + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}
	d.client(t)
	for range limit - 1 {
		if line := redisLine("PING\r\n"); line != "+PONG\r\n" {
			t.Fatalf("Redis within the limit: got %q", line)
		}
	}

	if line := redisLine(""); !strings.Contains(line, "max number of clients") {
		t.Errorf("Redis beyond the limit: got %q", line)
	}
	if _, err := client.Dial(t.Context(), d.native); status.CodeOf(err) != status.LimitReached {
		t.Errorf("native beyond the limit: got %v, want %s", err, status.LimitReached)
	}
	if body := get("/v1/topics"); !strings.Contains(body, "limit_reached") {
		t.Errorf("HTTP beyond the limit: got %q", body)
	}
	metrics := get("/metrics")
	for _, share := range cfg.Node.Memory.List() {
		for _, name := range []string{"quire_memory_share_bytes", "quire_memory_used_bytes"} {
			if series := fmt.Sprintf("%s{share=%q}", name, share.Name); !strings.Contains(metrics, series) {
				t.Errorf("the metrics lack %s", series)
			}
		}
	}
}
