package httpfront

import (
	"strings"
	"sync"
	"testing"
)

// expectStatus sends a request and checks its status.
func (s *site) expectStatus(want int, method, path, body string, headers ...string) reply {
	s.t.Helper()
	r := s.do(method, path, body, headers...)
	if r.StatusCode != want {
		s.t.Errorf("%s %s %q: got %d %s, want %d", method, path, headers, r.StatusCode, r.text, want)
	}
	return r
}

func TestKeyWriteConditions(t *testing.T) {
	s := open(t)
	for _, target := range []struct{ method, path string }{{"PUT", "/v1/topics/cache/keys?key="}, {"POST", "/v1/topics/accounts/records?key="}} {
		for i, tt := range []struct {
			match, noneMatch string // OLD and NOW stand for an earlier and the current version
			existing, absent int
		}{
			{"*", "", 200, 412},
			{`"NOW"`, "", 200, 412},
			{`NOW`, "", 200, 412},
			{`W/"NOW"`, "", 200, 412},
			{`"NOW-gzip"`, "", 200, 412},
			{`"OLD", "a,b",, W/"NOW"`, "", 200, 412},
			{`"OLD", "other"`, "", 412, 412},
			{`W/"OLD"`, "", 412, 412},
			{`""`, "", 412, 412},
			{" ", "", 412, 412},
			{"", "*", 412, 200},
			{"", `"OLD", W/"NOW"`, 412, 200},
			{"", `"OLD"`, 200, 200},
			{"*", `"OLD"`, 200, 412},
			{"*", "*", 412, 412},
			{`"NOW`, "", 400, 400},
			{`*, "NOW"`, "", 400, 400},
		} {
			key := strings.Repeat("k", i+1)
			write := func() string {
				return strings.Trim(s.must(target.method, target.path+key, "before").Header.Get("ETag"), `"`)
			}
			versions := strings.NewReplacer("OLD", write(), "NOW", write())
			var headers []string
			for name, value := range map[string]string{"If-Match": tt.match, "If-None-Match": tt.noneMatch} {
				if value != "" {
					headers = append(headers, name, versions.Replace(value))
				}
			}
			s.expectStatus(tt.absent, target.method, target.path+key+"-absent", "after", headers...)
			s.expectStatus(tt.existing, target.method, target.path+key, "after", headers...)
			got := s.must("GET", strings.Replace(target.path, "records", "keys", 1)+key, "").text
			if (got == "after") != (tt.existing == 200) {
				t.Errorf("%s %q left the value %q", target.method, headers, got)
			}
		}
	}
}

func TestDeleteAndTouchConditions(t *testing.T) {
	s := open(t)
	const key = "/v1/topics/cache/keys/k"
	s.must("PUT", key, "v")
	s.expectStatus(412, "POST", key+"/touch?ttl=1h", "", "If-None-Match", "*")
	s.expectStatus(200, "POST", key+"/touch?ttl=1h", "", "If-Match", "*")
	s.expectStatus(400, "DELETE", key, "", "If-Unmodified-Since", "Thu, 01 Jan 2026 00:00:00 GMT")
	s.expectStatus(412, "DELETE", key, "", "If-None-Match", "*")
	s.expectStatus(204, "DELETE", key, "", "If-Match", "*")
	s.expectStatus(412, "DELETE", key, "", "If-Match", "*")
	s.expectStatus(400, "POST", "/v1/topics/counter/keys/k/add", "", "If-Match", "*")
}

func TestRetryOfConditionalWriteIsDeduplicated(t *testing.T) {
	s := open(t)
	const key = "/v1/topics/cache/keys/k"
	headers := []string{"If-Match", `"other", ` + s.must("PUT", key, "1").Header.Get("ETag"), "Idempotency-Key", "once"}
	first, retry := s.must("PUT", key, "2", headers...), s.must("PUT", key, "2", headers...)
	if first.text != retry.text {
		t.Errorf("retry returned %s, want %s", retry.text, first.text)
	}
}

func TestIfMatchAnyIsNotFailedByConcurrentWrites(t *testing.T) {
	s := open(t)
	const key = "/v1/topics/cache/keys/k"
	s.must("PUT", key, "0")
	var writers sync.WaitGroup
	for _, headers := range [][]string{nil, {"If-Match", "*"}, {"If-Match", "*"}} {
		writers.Go(func() {
			for range 30 {
				s.expectStatus(200, "PUT", key, "x", headers...)
			}
		})
	}
	writers.Wait()
}

func TestReadConditions(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/topics/cache/keys/k", "v")
	s.must("PUT", "/v1/stream/chat", "hello", "Content-Type", "text/plain")
	for _, method := range []string{"GET", "HEAD"} {
		for _, path := range []string{
			"/v1/topics/cache/keys/k", "/v1/stream/chat", "/v1/topics", "/v1/topics/log", "/v1/topics/log/records", "/v1/topics/log/groups",
			"/v1/topics/counter/keys/k", "/v1/cluster", "/healthz", "/metrics",
		} {
			s.expectStatus(200, method, path, "", "If-Match", "*")
			s.expectStatus(200, method, path, "", "If-None-Match", `"other"`)
			s.expectStatus(304, method, path, "", "If-None-Match", "*")
			s.expectStatus(412, method, path, "", "If-Match", `"other"`, "If-None-Match", "*")
			if tag := s.must(method, path, "").Header.Get("ETag"); tag != "" {
				s.expectStatus(200, method, path, "", "If-Match", `"other", W/`+tag)
				if got := s.expectStatus(304, method, path, "", "If-None-Match", "W/"+tag).Header.Get("ETag"); got != tag {
					t.Errorf("%s: 304 has ETag %s, want %s", path, got, tag)
				}
			}
		}
		s.expectStatus(404, method, "/v1/topics/cache/keys/missing", "", "If-Match", "*")
		s.expectStatus(412, method, "/v1/topics/log/records", "", "If-Match", `"other"`, "Accept", "text/event-stream")
		s.expectStatus(304, method, "/v1/stream/chat?offset=-1&live=sse", "", "If-None-Match", "*")
	}
}

func TestTopicConditions(t *testing.T) {
	s := open(t)
	const topic, remove, change = "/v1/topics/t", "/v1/topics/t?confirm=t", `{"settings":{"retention_age":"1d"}}`
	s.expectStatus(412, "PUT", topic, "", "If-Match", "*")
	s.expectStatus(404, "DELETE", remove, "", "If-Match", `"other"`)
	s.expectStatus(201, "PUT", topic, "", "If-None-Match", "*")
	s.expectStatus(412, "PUT", topic, "", "If-None-Match", "*")
	s.expectStatus(200, "PUT", topic, "", "If-Match", "*")
	s.expectStatus(409, "PUT", topic, `{"type":"cache"}`, "If-Match", "*")
	s.expectStatus(412, "PATCH", topic, change, "If-None-Match", "*")
	s.expectStatus(200, "PATCH", topic, change, "If-Match", "*")
	s.expectStatus(412, "DELETE", remove, "", "If-None-Match", "*")
	s.expectStatus(204, "DELETE", remove, "", "If-Match", "*")
}

func TestStreamWriteConditions(t *testing.T) {
	s := open(t)
	const path = "/v1/stream/chat"
	send := func(want int, method, name, value string) {
		t.Helper()
		s.expectStatus(want, method, path, "x", "Content-Type", "text/plain", name, value)
	}
	send(412, "PUT", "If-Match", "*")
	send(201, "PUT", "If-None-Match", "*")
	send(412, "PUT", "If-None-Match", "*")
	tag := s.must("GET", path+"?offset=now", "").Header.Get("ETag")
	send(204, "POST", "If-Match", tag)
	send(412, "POST", "If-Match", tag)
	send(412, "DELETE", "If-Match", tag)
	if got := s.must("GET", path, "").text; got != "xx" {
		t.Errorf("stream has %q", got)
	}
	send(204, "DELETE", "If-Match", s.must("HEAD", path, "").Header.Get("ETag"))
}

func TestNoRouteIgnoresFailingCondition(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/stream/s", "")
	fill := strings.NewReplacer("{topic}", "cache", "{key}", "k", "{queue}", "q", "{group}", "g", "{node}", "n", "{code}", "internal", "{stream}", "s")
	for _, r := range table() {
		for _, headers := range [][]string{{"If-Match", `"other"`}, {"If-Match", "*", "If-None-Match", "*"}} {
			if got := s.do(r.method, fill.Replace(r.path), "", headers...); got.StatusCode < 300 || got.StatusCode >= 500 && got.StatusCode != 501 { // 501: this broker has no identities
				t.Errorf("%s %s %q: %d", r.method, r.path, headers, got.StatusCode)
			}
		}
	}
}
