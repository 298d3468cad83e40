//go:build ci

package daemon

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// httpsBroker is a broker with logins, as its HTTP clients see it.
type httpsBroker struct {
	t     *testing.T
	admin *client.Client
	http  *http.Client
	url   string
	// logs is the directory with the debug log and the audit log.
	logs string
}

func startHTTPSBroker(t *testing.T, configure ...func(*Config)) *httpsBroker {
	t.Helper()
	b := &httpsBroker{t: t, logs: t.TempDir()}
	log, err := os.Create(filepath.Join(b.logs, "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	var adminURL string
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Secure, cfg.FirstAdmin = true, func(url string) (func(), error) { adminURL = url; return func() {}, nil }
	cfg.Audit, cfg.Node.Log = filepath.Join(b.logs, "audit"), slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	for _, f := range configure {
		f(&cfg)
	}
	b.url = "https://" + run(t, cfg).http
	b.admin = dial(t, adminURL)
	authority, err := b.admin.Admin().Authority(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	b.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true, ExpectContinueTimeout: time.Hour}}
	return b
}

// login creates an identity and returns its NAME.TOKEN.
func (b *httpsBroker) login(name string, allow ...string) string {
	b.t.Helper()
	u, err := url.Parse(grant(b.t, b.admin, name, allow...))
	if err != nil {
		b.t.Fatal(err)
	}
	return u.User.Username()
}

func (b *httpsBroker) revoke(name string) {
	if err := b.admin.Admin().Revoke(b.t.Context(), client.Access{Name: name}, ""); err != nil {
		b.t.Error(err)
	}
}

// send starts a request. The headers are pairs of name and value.
func (b *httpsBroker) send(login, method, path string, body io.Reader, headers ...string) *http.Response {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, b.url+path, body)
	if err != nil {
		b.t.Fatal(err)
	}
	if login != "" {
		req.Header.Set("Authorization", "Bearer "+login)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := b.http.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

// expect sends a request, checks its status and returns the response body.
func (b *httpsBroker) expect(want int, login, method, path, body string, headers ...string) string {
	b.t.Helper()
	resp := b.send(login, method, path, strings.NewReader(body), headers...)
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != want || err != nil {
		b.t.Errorf("%s %s: got %d %s (%v), want %d", method, path, resp.StatusCode, text, err, want)
	}
	return string(text)
}

func (b *httpsBroker) readToken(login, request string) string {
	b.t.Helper()
	var created struct{ Token string }
	if err := json.Unmarshal([]byte(b.expect(200, login, "POST", "/v1/read-tokens", request)), &created); err != nil {
		b.t.Fatal(err)
	}
	return created.Token
}

func TestReadTokenInURLReadsOnlyItsScope(t *testing.T) {
	b := startHTTPSBroker(t)
	create(t, b.admin, "orders", "log")
	create(t, b.admin, "secret", "log")
	app := b.login("app", "read,write,share,manage:*")
	b.expect(201, app, "PUT", "/v1/stream/team/mine", "hello")
	b.expect(201, app, "PUT", "/v1/stream/team/theirs", "private")
	b.expect(400, app, "POST", "/v1/read-tokens", `{}`)
	b.expect(400, app, "POST", "/v1/read-tokens", `{"topics":["orders"],"ttl":"2h"}`)
	token := b.readToken(app, `{"topics":["default/default/orders"],"streams":["team/mine"]}`)
	var seen strings.Builder
	for _, tt := range []struct {
		want         int
		method, path string
	}{
		{200, "GET", "/v1/topics/orders/records?"},
		{200, "HEAD", "/v1/events?topic=orders&"},
		{200, "GET", "/v1/stream/team/mine?"},
		{400, "GET", "/v1/topics/orders/records?unknown=1&"},
		{403, "GET", "/v1/topics/secret/records?"},
		{403, "GET", "/v1/events?topic=orders&topic=streams&"},
		{403, "GET", "/v1/stream/team/theirs?"},
		{403, "GET", "/v1/topics/streams/records?"},
		{403, "GET", "/v1/topics/orders?"},
		{403, "GET", "/metrics?"},
		{403, "POST", "/v1/topics/orders/records?"},
		{403, "POST", "/v1/topics/orders/queues/q/claim?"},
		{403, "POST", "/v1/read-tokens?"},
		{403, "DELETE", "/v1/stream/team/mine?"},
	} {
		seen.WriteString(b.expect(tt.want, "", tt.method, tt.path+"access_token="+token, ""))
	}
	b.expect(200, token, "GET", "/v1/topics/orders/records", "")
	seen.WriteString(b.expect(401, "", "GET", "/v1/topics/orders/records?access_token="+app, ""))
	b.revoke("app")
	seen.WriteString(b.expect(401, "", "GET", "/v1/topics/orders/records?access_token="+token, ""))
	for _, name := range []string{"log", "audit"} {
		text, err := os.ReadFile(filepath.Join(b.logs, name))
		if err != nil || len(text) == 0 {
			t.Fatalf("%s has %d bytes: %v", name, len(text), err)
		}
		seen.Write(text)
	}
	if all := seen.String(); strings.Contains(all, token[len(token)-20:]) || strings.Contains(all, app[len(app)-20:]) {
		t.Errorf("a token appears in a response or a log:\n%s", all)
	}
}

func TestEventStreamResumesWithNewReadToken(t *testing.T) {
	b := startHTTPSBroker(t)
	create(t, b.admin, "orders", "log")
	// follow opens an event stream as EventSource does and reads up to the data of its first event.
	follow := func(login, query string) (id, data string, rest io.Reader) {
		path := "/v1/topics/orders/records?from=end&access_token=" + b.readToken(login, `{"topics":["orders"]}`) + query
		body := b.send("", "GET", path, nil, "Accept", "text/event-stream").Body
		for lines := bufio.NewScanner(body); data == "" && lines.Scan(); {
			if name, value, _ := strings.Cut(lines.Text(), ": "); name == "id" {
				id = value
			} else if name == "data" && (query == "" || strings.Contains(value, `"record"`)) {
				data = value
			}
		}
		return id, data, body
	}
	id, data, rest := follow(b.login("first", "read:orders"), "")
	if id == "" || !strings.Contains(data, id) {
		t.Fatalf("first event: ID %q, data %s", id, data)
	}
	b.revoke("first")
	if _, err := io.Copy(io.Discard, rest); err != nil { // the revocation ends the stream
		t.Error(err)
	}
	second := b.login("second", "read,write:orders")
	b.expect(200, second, "POST", "/v1/topics/orders/records", "in between")
	if _, data, _ := follow(second, "&last-event-id="+id); !strings.Contains(data, "in between") {
		t.Errorf("after resuming: %s", data)
	}
}

// lateBody runs a function before it returns its content.
type lateBody struct {
	io.Reader
	before func()
}

func (b lateBody) Read(p []byte) (int, error) {
	b.before()
	return b.Reader.Read(p)
}

func TestBodyThatEndsAfterRevocationIsNotWritten(t *testing.T) {
	b := startHTTPSBroker(t)
	create(t, b.admin, "orders", "log")
	create(t, b.admin, "cache", "cache")
	observer := b.login("observer", "read,write,manage:*")
	b.expect(201, observer, "PUT", "/v1/stream/chat", "", "Content-Type", "text/plain")
	for _, tt := range []struct{ method, path, contentType, body, check, trace string }{
		{"PUT", "/v1/topics/cache/keys/k", "text/plain", "late", "/v1/topics/cache/keys", "late"},
		{"POST", "/v1/topics/orders/records", "text/plain", "late", "/v1/topics/orders/records", "late"},
		{"POST", "/v1/topics/orders/records", "application/x-ndjson", `{"value":"late"}`, "/v1/topics/orders/records", "late"},
		{"POST", "/v1/stream/chat", "text/plain", "late", "/v1/stream/chat", "late"},
		{"PUT", "/v1/topics/late", "text/plain", "{}", "/v1/topics", `"late"`},
	} {
		// With Expect, the client reads the body only once the handler, already logged in, asks for it.
		body := lateBody{strings.NewReader(tt.body), sync.OnceFunc(func() { b.revoke("app") })}
		resp := b.send(b.login("app", "read,write,manage:*"), tt.method, tt.path, body, "Expect", "100-continue", "Content-Type", tt.contentType)
		if got := b.expect(200, observer, "GET", tt.check, ""); resp.StatusCode != 503 || strings.Contains(got, tt.trace) {
			t.Errorf("%s %s: status %d, and then %s", tt.method, tt.path, resp.StatusCode, got)
		}
	}
}

func TestConditionalWriteNeedsOnlyWritePermission(t *testing.T) {
	b := startHTTPSBroker(t)
	create(t, b.admin, "cache", "cache")
	const key = "/v1/topics/cache/keys/k"
	writer, manager := b.login("writer", "write:cache"), b.login("manager", "manage:cache")
	b.expect(412, writer, "PUT", key, "0", "If-Match", "*")
	b.expect(403, manager, "PUT", key, "0", "If-Match", "*")
	b.expect(200, writer, "PUT", key, "1")
	b.expect(200, writer, "PUT", key, "2", "If-Match", "*")
	b.expect(403, manager, "PUT", key, "3", "If-Match", "*")
}
