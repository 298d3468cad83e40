package httpfront

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
)

// onlyReady is a broker that panics on every method except the health checks.
type onlyReady struct{ api.StateBackend }

func (onlyReady) Ready() error          { return nil }
func (onlyReady) CheckInService() error { return nil }

// FuzzStranger sends arbitrary requests without valid credentials, and checks that none reaches the broker.
func FuzzStranger(f *testing.F) {
	s, err := New(Config{
		Metrics: prometheus.NewRegistry(), Origins: []string{"https://example.com"},
		Service: api.New(api.Config{
			Backend:      api.Backend{State: onlyReady{}},
			Authenticate: func(tlsconf.Credentials) (*authz.Session, error) { return nil, acl.ErrLogin },
		}),
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add("GET /v1/topics/a%2Fb/records?from=end HTTP/1.1\r\nHost: [::1]:1\r\nAuthorization: Basic YTpi\r\n\r\n")
	f.Add("GET /healthz/../metrics HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer a.b\r\n\r\n")
	f.Add("OPTIONS /v1/topics HTTP/1.1\r\nHost: x\r\nOrigin: https://example.com\r\nAccess-Control-Request-Method: PUT\r\n\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
		if err != nil {
			return
		}
		w := httptest.NewRecorder()
		s.http.Handler.ServeHTTP(w, r)
		if w.Code < 400 && r.Method != http.MethodOptions && r.URL.Path != "/healthz" && r.URL.Path != "/readyz" {
			t.Errorf("%q got status %d, want an error", text, w.Code)
		}
	})
}
