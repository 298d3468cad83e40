package httpfront

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/testing/virtual"
)

// pipes is a listener of unbuffered in-memory connections, on which a write blocks until the client reads.
type pipes struct {
	accepted chan net.Conn
	closed   chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error   { close(p.closed); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

// pipeSite is a server with little memory. The topic "log" has eight records, each of which needs more than a quarter of
// that memory when it is delivered.
type pipeSite struct {
	*site
	pipes *pipes
}

const pipeSiteMemory = 4 << 20

func openPipeSite(t *testing.T) pipeSite {
	p := &pipes{make(chan net.Conn), make(chan struct{})}
	s := pipeSite{openOn(t, p, unwrapped, func(c *Config) { c.MemoryBytes = pipeSiteMemory }), p}
	for range 8 {
		s.read(s.send("POST", "log/records", strings.Repeat("x", 400<<10)))
	}
	return s
}

// send sends a request for a path below /v1/topics, and reads nothing.
func (s pipeSite) send(method, path, body string, header ...string) net.Conn {
	here, there := net.Pipe()
	s.t.Cleanup(func() { _ = here.Close() })
	s.pipes.accepted <- there
	const format = "%s /v1/topics/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%s\r\n%s"
	if _, err := fmt.Fprintf(here, format, method, path, len(body), strings.Join(header, ""), body); err != nil {
		s.t.Fatal(err)
	}
	synctest.Wait()
	return here
}

func (s pipeSite) read(c net.Conn) string {
	s.t.Helper()
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 300 {
		s.t.Fatalf("got %s, %.200q, %v", res.Status, body, err)
	}
	return string(body)
}

func TestStalledEventStreamsDoNotDelayOtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openPipeSite(t)
		for range 10 {
			c := s.send("GET", "log/records?from=start", "", "Accept: text/event-stream\r\n")
			if _, err := c.Read(make([]byte, 4096)); err != nil { // the header, which is sent before any record is read
				t.Fatal(err)
			}
		}
		synctest.Wait()
		began := time.Now()
		s.read(s.send("GET", "log/records?max=1", ""))
		if waited := time.Since(began); waited > 0 || s.server.MemoryInUse() == 0 {
			t.Errorf("the read waited %v with %d bytes in use, want no wait and some memory in use", waited, s.server.MemoryInUse())
		}
	})
}

func TestClaimWaitsForMemoryOfStalledClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openPipeSite(t)
		stalled := s.send("POST", "log/queues/a/claim?max=8", "")
		virtual.Sleep(5 * contendedStall)
		if used := s.server.MemoryInUse(); used != pipeSiteMemory/2 {
			t.Fatalf("an unread claim holds %d bytes while no request waits, want half of the memory", used)
		}
		waiting := s.send("POST", "log/queues/b/claim?max=8", "")
		if info := s.read(s.send("GET", "log/queues/b", "")); !strings.Contains(info, `"in_flight":0`) {
			t.Errorf("a claim that waits for memory holds leases: %s", info)
		}
		began := time.Now()
		if n := strings.Count(s.read(waiting), `"attempt":1`); n != 8 || time.Since(began) > contendedStall {
			t.Errorf("got %d first attempts after %v, want 8 within %v", n, time.Since(began), contendedStall)
		}
		if rest, _ := io.ReadAll(stalled); len(rest) > 0 {
			t.Errorf("the stalled client was not disconnected, and got %d bytes", len(rest))
		}
		if synctest.Wait(); s.server.MemoryInUse() != 0 {
			t.Errorf("%d bytes are still reserved", s.server.MemoryInUse())
		}
	})
}
