package httpfront

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode"

	"pgregory.net/rapid"
)

func TestInvalidRequestReturnsProblem(t *testing.T) {
	s := open(t)
	const records = "/v1/topics/log/records"
	long := strings.Repeat("k", 5000)
	for _, tt := range []struct {
		status       int
		code         string
		method, path string
	}{
		{404, "topic_not_found", "GET", "/v1/topics/nothing/records"},
		{400, "invalid_name", "GET", "/v1/topics/a%20b/records"},
		{400, "invalid_name", "GET", "/v1/topics/_quire.readers/records"},
		{404, "invalid_argument", "GET", "/v1/nothing"},
		{404, "invalid_argument", "GET", "/v1/topics/log/nothing"},
		{405, "invalid_argument", "PUT", records},
		{400, "invalid_argument", "GET", "/v1/topics//records"},
		{400, "invalid_argument", "GET", "/v1/topics/log/"},
		{400, "invalid_argument", "GET", "/v1/topics/../records"},
		{400, "invalid_argument", "GET", "/v1/topics/./records"},
		{400, "invalid_argument", "GET", records + "?wiat=30s"},
		{400, "invalid_argument", "GET", records + "?max=1&max=2"},
		{400, "invalid_argument", "GET", records + "?max=0"},
		{400, "invalid_argument", "GET", records + "?max=1e3"},
		{400, "invalid_argument", "GET", records + "?max=9007199254740993"},
		{400, "invalid_argument", "GET", records + "?wait=soon"},
		{400, "invalid_argument", "GET", records + "?key=a&key64=YQ"},
		{400, "invalid_argument", "GET", records + "?key=a&key-prefix=a"},
		{400, "invalid_argument", "GET", records + "?key64=!"},
		{400, "invalid_argument", "GET", records + "?key=%zz"},
		{413, "record_too_large", "POST", records + "?key=" + long},
		{400, "invalid_argument", "POST", records + "?header=novalue"},
		{400, "invalid_argument", "POST", records + "?time=yesterday"},
		{409, "wrong_topic_type", "POST", "/v1/topics/counter/records?key=a"},
		{400, "invalid_argument", "POST", "/v1/topics/cache/records"},
	} {
		s.expectProblem(tt.status, tt.code, tt.method, tt.path, "")
	}
	if r := s.do("PUT", records, ""); r.Header.Get("Allow") != "POST, GET" {
		t.Errorf("Allow = %q, want POST, GET", r.Header.Get("Allow"))
	}
	s.expectProblem(413, "record_too_large", "POST", records, strings.Repeat("v", 1<<20+1))
	for _, contentType := range []string{"text/plain", linesType} {
		s.expectProblem(415, "invalid_argument", "POST", records, "x", "Content-Encoding", "gzip", "Content-Type", contentType)
	}
	if r := s.do("GET", records, "", "X-Long", strings.Repeat("x", MaxHeaderBytes+8<<10)); r.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("a header that is too long: %d %s", r.StatusCode, r.text)
	}
	if values, _ := s.must("GET", records, "").values(t); len(values) > 0 {
		t.Errorf("rejected records were stored: %q", values)
	}
}

// wire sends raw bytes, half-closes the connection, and reads the response.
func (s *site) wire(text string) reply {
	s.t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()
	if _, err := io.WriteString(c, text); err != nil {
		s.t.Fatal(err)
	}
	if err := c.(*net.TCPConn).CloseWrite(); err != nil {
		s.t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return reply{resp, string(body)}
}

func TestTruncatedBodyIsRejected(t *testing.T) {
	s := open(t)
	const head = "POST /v1/topics/log/records HTTP/1.1\r\nHost: localhost\r\n"
	if r := s.wire(head + "Content-Length: 10\r\n\r\nhalf"); r.StatusCode != http.StatusBadRequest || !strings.Contains(r.text, "body is incomplete") {
		t.Errorf("a value: %d %s", r.StatusCode, r.text)
	}
	// Of a truncated upload, only the complete lines are appended.
	lines := "{\"value\":\"a\"}\n{\"value\":\"b\"}\n{\"value\":\"c\"}"
	for what, body := range map[string]string{
		"with a length": fmt.Sprintf("Content-Length: 1000\r\n\r\n%s", lines),
		"in chunks":     fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", len(lines), lines),
	} {
		from := s.must("GET", "/v1/topics/log/records?from=end", "").Header.Get("Quire-Cursor")
		r := s.wire(head + "Content-Type: application/x-ndjson\r\n" + body)
		if r.StatusCode != http.StatusBadRequest || !strings.Contains(r.text, "body is incomplete") || !strings.Contains(r.text, `"records":2`) {
			t.Errorf("%s: %d %s", what, r.StatusCode, r.text)
		}
		if values, _ := s.must("GET", "/v1/topics/log/records?from="+from, "").values(t); len(values) != 2 {
			t.Errorf("%s: stored values = %q, want 2", what, values)
		}
	}
}

// Arbitrary requests always get a response, and never status 500.
func TestRandomRequestsCauseNoInternalError(t *testing.T) {
	s := open(t)
	odd := []string{"", "0", "1", "-1", "a", "..", "%", "é", "\x00", "\"", "9999999999999999999", "7d", "1ms", "end", "true", "m.", "c" + strings.Repeat("A", 40), "{}", "[1]", `{"done":"m."}`}
	text := rapid.OneOf(rapid.SampledFrom(odd), rapid.String())
	names := []string{"{topic}", "{key}", "{queue}", "{group}", "{node}", "{code}"}
	headers := []string{"If-Match", "If-None-Match", "Idempotency-Key", "Producer-Id", "Producer-Seq", "Producer-Epoch", "Last-Event-ID", "Content-Type", "Accept"}
	rapid.Check(t, func(t *rapid.T) {
		r := rapid.SampledFrom(table()).Draw(t, "route")
		path := r.path
		for _, name := range names {
			value := text.Draw(t, name)
			if name == "{topic}" {
				value = rapid.SampledFrom([]string{"log", "cache", "counter", "accounts", value}).Draw(t, "topic")
			}
			path = strings.Replace(path, name, strings.ReplaceAll(url.PathEscape(value), ".", "%2E"), 1)
		}
		query := url.Values{}
		for _, p := range r.query {
			if rapid.Bool().Draw(t, p.name) {
				query.Set(p.name, text.Draw(t, "value"))
			}
		}
		if query.Has("wait") {
			query.Set("wait", "1ms")
		}
		ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, r.method, s.url+path+"?"+query.Encode(), strings.NewReader(text.Draw(t, "body")))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range headers {
			if value := text.Draw(t, name); rapid.Bool().Draw(t, "has "+name) && !strings.ContainsFunc(value, unicode.IsControl) {
				req.Header.Set(name, value)
			}
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatalf("%s %s: %v", r.method, req.URL, err)
		}
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusInternalServerError {
			body, _ := io.ReadAll(resp.Body)
			t.Fatalf("%s %s: %s", r.method, req.URL, body)
		}
	})
}
