//go:build ci

package daemon

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestNativePortServesOnlyAPIToHTTPSClients(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t)
	create(t, b.admin, "orders", "log")
	credentials, err := url.Parse(grant(t, b.admin, "shop", "read:orders"))
	if err != nil {
		t.Fatal(err)
	}
	login := credentials.User.Username()
	b.expect(http.StatusOK, "", "GET", "/healthz", "")

	b.url = "https://" + credentials.Host
	b.http.Transport.(*http.Transport).TLSClientConfig.NextProtos = []string{"http/1.1", "quire"}
	if body := b.expect(http.StatusOK, login, "GET", "/v1/topics", ""); !strings.Contains(body, "orders") {
		t.Errorf("topics: %s", body)
	}
	b.expect(http.StatusUnauthorized, "", "GET", "/v1/topics", "")
	b.expect(http.StatusForbidden, login, "POST", "/v1/topics/orders/records", "a book")
	for _, path := range []string{"/healthz", "/metrics", "/console/", "/debug/pprof/"} {
		if body := b.expect(http.StatusNotFound, login, "GET", path, ""); !strings.Contains(body, "HTTP port") {
			t.Errorf("%s: %s", path, body)
		}
	}
}

func TestSeparateHTTPPortKeepsHTTPOffNativePort(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t, func(cfg *Config) { cfg.SeparateHTTPPort = true })
	create(t, b.admin, "orders", "log")
	credentials, err := url.Parse(grant(t, b.admin, "shop", "read:orders"))
	if err != nil {
		t.Fatal(err)
	}
	login := credentials.User.Username()
	b.expect(http.StatusOK, login, "GET", "/v1/topics", "")

	b.http.Transport.(*http.Transport).TLSClientConfig.NextProtos = []string{"http/1.1", "quire"}
	req, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+credentials.Host+"/v1/topics", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+login)
	if res, err := b.http.Do(req); err == nil {
		defer res.Body.Close()
		if res.StatusCode != http.StatusBadRequest {
			t.Errorf("the native port responded with %s", res.Status)
		}
	}
}
