package httpfront

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

// dial opens a connection, sends a raw request, and checks that the response's status line is 200.
func (s *site) dial(request string) (net.Conn, *bufio.Reader) {
	s.t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	if _, err := io.WriteString(c, request); err != nil {
		s.t.Fatal(err)
	}
	in := bufio.NewReaderSize(c, 16)
	if line, err := in.ReadString('\n'); err != nil || !strings.Contains(line, "200") {
		s.t.Fatalf("response = %q, %v, want 200", line, err)
	}
	return c, in
}

const followLog = "GET /v1/topics/log/records?from=end HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n"

// memory returns the heap and stack bytes in use after garbage collection.
func memory() uint64 {
	runtime.GC()
	runtime.GC() // sync.Pool contents survive the first collection
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}

func TestSSEMemoryIsBoundedAndReleased(t *testing.T) {
	s := open(t)
	const streams, most = 300, 64 << 10
	s.must("POST", "/v1/topics/log/records", "x")
	http.DefaultClient.CloseIdleConnections()
	goroutines, before := runtime.NumGoroutine(), memory()
	ends := make([]net.Conn, streams)
	for i := range ends {
		var in *bufio.Reader
		ends[i], in = s.dial(followLog)
		if i == 0 {
			defer func() {
				if _, err := io.ReadAll(in); err == nil {
					t.Error("stream is still open after the client disconnected")
				}
			}()
		}
	}
	for range 10 {
		s.must("POST", "/v1/topics/log/records", strings.Repeat("x", 256))
	}
	if each := (memory() - before) / streams; each > most {
		t.Errorf("each stream uses %d bytes, want at most %d", each, most)
	} else {
		t.Logf("a stream takes %d bytes", each)
	}
	for _, c := range ends {
		c.Close()
	}
	http.DefaultClient.CloseIdleConnections()
	for deadline := time.Now().Add(20 * time.Second); runtime.NumGoroutine() > goroutines+5; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("%d goroutines remain, want %d", runtime.NumGoroutine(), goroutines)
		}
	}
}

// A client that does not read its response is disconnected, which frees the memory held for it.
func TestStalledClientIsDisconnected(t *testing.T) {
	s := open(t, func(c *Config) { c.Stall = 200 * time.Millisecond })
	for range 30 {
		s.must("POST", "/v1/topics/log/records", strings.Repeat("x", 1<<20))
	}
	const cut = `quire_http_requests_total{code="canceled",method="GET",route="/v1/topics/{topic}/records"} `
	cutOff := func() string {
		_, rest, _ := strings.Cut(s.must("GET", "/metrics", "").text, cut)
		n, _, _ := strings.Cut(rest, "\n")
		return n
	}
	for what, request := range map[string]string{
		"a stream":  strings.Replace(followLog, "end", "start", 1),
		"an answer": strings.Repeat("GET /v1/topics/log/records HTTP/1.1\r\nHost: localhost\r\n\r\n", 30),
	} {
		before := cutOff()
		c, in := s.dial(request)
		for deadline := time.Now().Add(20 * time.Second); cutOff() == before; {
			if time.Now().After(deadline) {
				t.Fatalf("%s did not stop", what)
			}
		}
		_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
		if n, err := io.Copy(io.Discard, in); n > 25<<20 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s was not disconnected, read %d bytes: %v", what, n, err)
		}
	}
}
