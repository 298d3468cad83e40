package httpfront

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// broker is a fake that implements only the health checks.
type broker struct {
	api.StateBackend
	err error
}

func (b *broker) Ready() error          { return b.err }
func (b *broker) CheckInService() error { return b.err }

// start serves b on a loopback listener and returns its address.
func start(t *testing.T, b *broker, metrics prometheus.Gatherer) (*Server, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := serve(t, l, Config{Service: api.New(api.Config{Backend: api.Backend{State: b}}), Metrics: metrics})
	return s, "http://" + l.Addr().String()
}

// serve runs a server on l until the test ends.
func serve(t *testing.T, l net.Listener, cfg Config) *Server {
	t.Helper()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		if err := s.Shutdown(context.Background()); err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	return s
}

func get(t *testing.T, url string) (code int, body string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func TestHealthzSucceedsWhenBrokerIsNotReady(t *testing.T) {
	_, url := start(t, &broker{err: status.New(status.DiskFull, "no space")}, prometheus.NewRegistry())
	if code, body := get(t, url+"/healthz"); code != http.StatusOK || body != "ok\n" {
		t.Errorf("healthz: %d %q", code, body)
	}
}

func TestReadyzReflectsBrokerAndDrain(t *testing.T) {
	b := &broker{}
	s, url := start(t, b, prometheus.NewRegistry())
	if code, _ := get(t, url+"/readyz"); code != http.StatusOK {
		t.Errorf("readyz of a healthy broker = %d, want 200", code)
	}
	b.err = status.New(status.StoreFailed, "sync failed")
	code, body := get(t, url+"/readyz")
	if code != http.StatusServiceUnavailable || !strings.Contains(body, "sync failed (store_failed)") {
		t.Errorf("readyz of a failed broker = %d %q, want 503", code, body)
	}
	b.err = nil
	s.Drain()
	if code, _ := get(t, url+"/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("readyz while draining: %d", code)
	}
}

func TestMetricsComeFromRegistry(t *testing.T) {
	reg := prometheus.NewRegistry()
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: "quire_test_total", Help: "A test."})
	reg.MustRegister(c)
	c.Add(3)
	_, url := start(t, &broker{}, reg)
	if code, body := get(t, url+"/metrics"); code != http.StatusOK || !strings.Contains(body, "quire_test_total 3") {
		t.Errorf("metrics: %d %q", code, body)
	}
}

func TestProfilesAreLoopbackOnly(t *testing.T) {
	tests := []struct {
		name                string
		local, remote, host string
		want                int
	}{
		{"loopback", "127.0.0.1:4680", "127.0.0.1:5000", "127.0.0.1:4680", http.StatusOK},
		{"loopback by name", "[::1]:4680", "[::1]:5000", "localhost:4680", http.StatusOK},
		{"from elsewhere", "10.0.0.1:4680", "10.0.0.2:5000", "10.0.0.1:4680", http.StatusForbidden},
		{"from here to a public listener", "10.0.0.1:4680", "127.0.0.1:5000", "127.0.0.1:4680", http.StatusForbidden},
		{"under a foreign name", "127.0.0.1:4680", "127.0.0.1:5000", "evil.example:4680", http.StatusForbidden},
	}
	s, err := New(Config{Service: api.New(api.Config{Backend: api.Backend{State: &broker{}}}), Metrics: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			local, err := net.ResolveTCPAddr("tcp", tt.local)
			if err != nil {
				t.Fatal(err)
			}
			req := httptest.NewRequest(http.MethodGet, "http://"+tt.host+"/debug/pprof/cmdline", nil)
			req = req.WithContext(context.WithValue(req.Context(), http.LocalAddrContextKey, local))
			req.RemoteAddr = tt.remote
			w := httptest.NewRecorder()
			s.http.Handler.ServeHTTP(w, req)
			if w.Code != tt.want {
				t.Errorf("status %d, want %d", w.Code, tt.want)
			}
		})
	}
}

// endless is a listener whose Accept always returns a new connection immediately.
type endless struct {
	net.Listener
	accepted int
}

func (l *endless) Accept() (net.Conn, error) {
	l.accepted++
	c, _ := net.Pipe()
	return c, nil
}

func (l *endless) Close() error { return nil }

func TestListenerBlocksAtConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &endless{}
		l := limit(inner, 2)
		conns := make(chan net.Conn, 10)
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				conns <- c
			}
		}()
		synctest.Wait()
		if inner.accepted != 2 {
			t.Errorf("%d connections accepted, want the limit of 2", inner.accepted)
		}
		c := <-conns
		c.Close()
		c.Close() // a second Close must not free another slot
		synctest.Wait()
		if inner.accepted != 3 {
			t.Errorf("%d connections accepted after one was closed, want 3", inner.accepted)
		}
		l.Close()
	})
}

func TestListenerCloseUnblocksAccept(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := limit(inner, 0)
	ended := make(chan error)
	go func() {
		_, err := l.Accept()
		ended <- err
	}()
	l.Close()
	if err := <-ended; err == nil {
		t.Error("Accept succeeded on a closed listener")
	}
}

func TestUnusedConnectionDoesNotDelayShutdown(t *testing.T) {
	s, url := start(t, &broker{}, prometheus.NewRegistry())
	get(t, url+"/healthz") // connections are accepted in order, so this one precedes the idle one
	c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	get(t, url+"/healthz")
	begin := time.Now()
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took > 3*time.Second {
		t.Errorf("the shutdown took %v", took)
	}
}

func TestLocalModeRejectsRemoteClients(t *testing.T) {
	for local, want := range map[bool]int{true: http.StatusForbidden, false: http.StatusOK} {
		s, err := New(Config{Service: api.New(api.Config{Backend: api.Backend{State: &broker{}}}), Metrics: prometheus.NewRegistry(), Local: local})
		if err != nil {
			t.Fatal(err)
		}
		for path, want := range map[string]int{"/v1/errors/internal": want, "/healthz": http.StatusOK} {
			req := httptest.NewRequest(http.MethodGet, "http://192.0.2.1:4680"+path, nil)
			req.RemoteAddr = "192.0.2.2:5000"
			w := httptest.NewRecorder()
			s.http.Handler.ServeHTTP(w, req)
			if w.Code != want {
				t.Errorf("local %t, %s: %d %s, want %d", local, path, w.Code, w.Body, want)
			}
		}
	}
}

// Health checks must work even when clients have used up the connection limit.
func TestHealthzRespondsAtConnectionLimit(t *testing.T) {
	s := open(t, func(c *Config) { c.MaxConnections = 3 })
	for range 3 {
		s.dial(followLog)
	}
	if r := s.do("GET", "/healthz", ""); r.StatusCode != http.StatusOK {
		t.Errorf("health: %d", r.StatusCode)
	}
	http.DefaultClient.CloseIdleConnections()
	s.expectProblem(429, "limit_reached", "GET", "/v1/topics", "")
}
