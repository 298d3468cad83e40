//go:build ci

package daemon

import (
	"io"
	"net/http"
	"testing"

	"github.com/quirelog/quire/client"
)

func TestIdleHTTPConnectionCountsInQuota(t *testing.T) {
	u := administrator(t).tenant("acme", client.Quota{"connections": 3}) // the native client has one
	get := func(over *http.Transport) (code int, closed bool) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+u.at.http+"/v1/topics", nil)
		must(t, err)
		req.Header.Set("Authorization", "Bearer "+u.login)
		resp, err := over.RoundTrip(req)
		must(t, err)
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.StatusCode, resp.Close
	}
	var conns [3]*http.Transport
	for i := range conns {
		conns[i] = &http.Transport{TLSClientConfig: u.trust}
		defer conns[i].CloseIdleConnections()
	}
	for _, c := range []*http.Transport{conns[0], conns[1], conns[0], conns[1]} {
		if code, _ := get(c); code != http.StatusOK {
			t.Fatalf("request within the quota: got %d, want 200", code)
		}
	}
	if code, closed := get(conns[2]); code != http.StatusTooManyRequests || !closed {
		t.Errorf("connection beyond the quota: got %d and closed=%t, want 429 and closed", code, closed)
	}
	conns[0].CloseIdleConnections()
	eventually(t, func() bool {
		code, _ := get(conns[2])
		return code == http.StatusOK
	})
}

func TestStreamOperationsNeedOnlyTheirOwnPermission(t *testing.T) {
	b := startHTTPSBroker(t)
	owner, writer, reader := b.login("owner", "write,manage:streams"), b.login("writer", "write:streams"), b.login("reader", "read:streams")
	text := []string{"Content-Type", "text/plain"}
	b.expect(201, owner, "PUT", "/v1/stream/chat", "a", text...)
	b.expect(204, writer, "POST", "/v1/stream/chat", "b", text...)
	b.expect(403, reader, "POST", "/v1/stream/chat", "c", text...)
	b.expect(403, writer, "GET", "/v1/stream/chat", "")
	b.expect(403, writer, "PUT", "/v1/stream/copy", "", "Stream-Forked-From", "/v1/stream/chat")
	if got := b.expect(200, reader, "GET", "/v1/stream/chat", ""); got != "ab" {
		t.Errorf("got %q, want ab", got)
	}
	b.expect(403, reader, "DELETE", "/v1/stream/chat", "")
	b.expect(204, writer, "DELETE", "/v1/stream/chat", "")
}
