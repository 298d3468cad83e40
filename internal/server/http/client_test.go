package httpfront

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// site is a test fixture: an in-memory broker and its HTTP server.
type site struct {
	t      *testing.T
	url    string
	broker *node.Broker
	server *Server
}

// open starts a site with four topics: "log", "cache", "counter", and "accounts", which is a log with a key
// index.
func open(t *testing.T, set ...func(*Config)) *site {
	t.Helper()
	return openWrapped(t, unwrapped, set...)
}

// openWrapped is like open, but serves the backend that wrap returns.
func openWrapped(t *testing.T, wrap func(api.Backend) api.Backend, set ...func(*Config)) *site {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return openOn(t, l, wrap, set...)
}

func unwrapped(b api.Backend) api.Backend { return b }

// smallStore makes brokers start quickly: a new store writes its whole journal file and reserves space.
var smallStore = storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}

// openOn is like openWrapped, but serves on l.
func openOn(t *testing.T, l net.Listener, wrap func(api.Backend) api.Backend, set ...func(*Config)) *site {
	t.Helper()
	registry := prometheus.NewRegistry()
	b, err := node.Open(node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: smallStore, Registry: registry})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	cfg := Config{Service: api.New(api.Config{Backend: wrap(api.NodeBackend(b))}), Metrics: registry, Registerer: registry}
	for _, f := range set {
		f(&cfg)
	}
	s := &site{t: t, url: "http://" + l.Addr().String(), broker: b, server: serve(t, l, cfg)}
	s.create("log", catalog.Log, nil)
	s.create("cache", catalog.Cache, nil)
	s.create("counter", catalog.Counter, nil)
	s.create("accounts", catalog.Log, map[string]string{"key-index": "true"})
	return s
}

func (s *site) create(name string, typ catalog.TopicType, settings map[string]string) {
	s.t.Helper()
	if _, err := s.broker.Tenants.CreateTopic(s.t.Context(), name, typ, settings); err != nil {
		s.t.Fatal(err)
	}
}

// reply is a response whose body has been read completely.
type reply struct {
	*http.Response
	text string
}

// do sends a request. headers alternates between names and values.
func (s *site) do(method, path, body string, headers ...string) reply {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
		}
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return reply{resp, string(text)}
}

// must is like do, but fails the test unless the request succeeds.
func (s *site) must(method, path, body string, headers ...string) reply {
	s.t.Helper()
	r := s.do(method, path, body, headers...)
	if r.StatusCode >= 300 {
		s.t.Fatalf("%s %s: %d %s", method, path, r.StatusCode, r.text)
	}
	return r
}

// expectProblem sends a request, checks that it fails with the given status and code, and returns the problem
// document.
func (s *site) expectProblem(status int, code, method, path, body string, headers ...string) map[string]any {
	s.t.Helper()
	r := s.do(method, path, body, headers...)
	var p map[string]any
	if err := json.Unmarshal([]byte(r.text), &p); err != nil || r.Header.Get("Content-Type") != "application/problem+json" {
		s.t.Fatalf("%s %s: %d %s is not a problem document: %v", method, path, r.StatusCode, r.text, err)
	}
	if r.StatusCode != status || p["code"] != code || p["status"] != float64(status) || p["hint"] == "" || p["detail"] == "" {
		s.t.Errorf("%s %s: %d %s, want %d %s", method, path, r.StatusCode, r.text, status, code)
	}
	return p
}

// objects decodes the body as JSON Lines.
func (r reply) objects(t *testing.T) (list []map[string]any) {
	t.Helper()
	for line := range strings.Lines(r.text) {
		var o map[string]any
		if err := json.Unmarshal([]byte(line), &o); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		list = append(list, o)
	}
	return list
}

// values returns the record values in the body, and its cursor.
func (r reply) values(t *testing.T) (values []string, cursor string) {
	t.Helper()
	for _, o := range r.objects(t) {
		switch o["type"] {
		case "record":
			values = append(values, o["value"].(string))
		case "cursor":
			cursor = o["cursor"].(string)
		}
	}
	return values, cursor
}
