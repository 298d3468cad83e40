package httpfront

import (
	"net/http"
	"testing"

	"github.com/quirelog/quire/status"
)

// A third-party web page can neither read from nor write to a broker on the same host.
func TestCrossOriginRequestIsRejected(t *testing.T) {
	const records = "/v1/topics/log/records"
	s := open(t, func(c *Config) {
		c.Origins, c.Hosts = []string{"https://console.example.com"}, []string{"broker-1.example.com", ".svc"}
	})
	for _, tt := range []struct {
		what, method string
		headers      []string
		want         int
	}{
		{"curl", "POST", nil, 200},
		{"a page that writes", "POST", []string{"Origin", "https://evil.example", "Sec-Fetch-Site", "cross-site"}, 403},
		{"a page in an old browser", "POST", []string{"Origin", "https://evil.example"}, 403},
		{"a page on another port of this host", "POST", []string{"Origin", "http://localhost:3000", "Sec-Fetch-Site", "same-site"}, 403},
		{"a page that reads", "GET", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "no-cors"}, 403},
		{"a link", "GET", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate"}, 200},
		{"a page whose name leads here", "GET", []string{"Host", "evil.example:4680", "Sec-Fetch-Site", "same-origin"}, 403},
		{"the same by its address", "GET", []string{"Host", "192.0.2.1:4680"}, 200},
		{"the same by a name of this host", "GET", []string{"Host", "LOCALHOST.:4680"}, 200},
		{"the same by a name that was set", "GET", []string{"Host", "broker-1.example.com"}, 200},
		{"the same by a name below one", "GET", []string{"Host", "quire-0.quire.svc:4680"}, 200},
		{"a name that only ends so", "GET", []string{"Host", "evilsvc:4680"}, 403},
		{"the page that was set", "POST", []string{"Origin", "https://console.example.com", "Sec-Fetch-Site", "cross-site"}, 200},
		{"its question before", "OPTIONS", []string{"Origin", "https://console.example.com", "Sec-Fetch-Site", "cross-site"}, 204},
	} {
		r := s.do(tt.method, records, "", tt.headers...)
		if r.StatusCode != tt.want {
			t.Errorf("%s: %d %s, want %d", tt.what, r.StatusCode, r.text, tt.want)
		}
		own := len(tt.headers) > 0 && tt.headers[1] == "https://console.example.com"
		if got := r.Header.Get("Access-Control-Allow-Origin"); (got != "") != own || own && got != tt.headers[1] {
			t.Errorf("%s: unexpected Access-Control-Allow-Origin %q", tt.what, got)
		}
	}
	// Operator routes accept any host name.
	if r := s.do("GET", "/healthz", "", "Host", "probe.internal"); r.StatusCode != http.StatusOK {
		t.Errorf("health: %d %s", r.StatusCode, r.text)
	}
}

func TestMalformedOriginOrHostIsRejected(t *testing.T) {
	for _, cfg := range []Config{
		{Origins: []string{"*"}},
		{Origins: []string{"console.example.com"}},
		{Origins: []string{"https://a.example/"}},
		{Origins: []string{"https://*.example"}},
		{Hosts: []string{"*"}},
		{Hosts: []string{"http://a"}},
		{Hosts: []string{""}},
	} {
		if _, err := New(cfg); status.CodeOf(err) != status.UsageError {
			t.Errorf("%v %v: %v", cfg.Origins, cfg.Hosts, err)
		}
	}
}
