package httpfront

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestCacheKeyVersionIsETag(t *testing.T) {
	s := open(t)
	const ada = "/v1/topics/cache/keys/ada"
	s.expectProblem(404, "key_not_found", "GET", ada, "")
	first := s.must("PUT", ada+"?ttl=30m", "\x00\xff").Header.Get("ETag")
	r := s.must("GET", ada, "")
	if r.text != "\x00\xff" || r.Header.Get("ETag") != first || r.Header.Get("Quire-Expires") == "" {
		t.Errorf("read %q %v", r.text, r.Header)
	}
	if r := s.do("GET", ada, "", "If-None-Match", `"other", `+first); r.StatusCode != 304 || r.text != "" {
		t.Errorf("unchanged: %d %q", r.StatusCode, r.text)
	}
	s.expectProblem(412, "condition_failed", "PUT", ada, "x", "If-None-Match", "*")
	second := s.must("PUT", ada, "new", "If-Match", first).Header.Get("ETag")
	s.expectProblem(412, "condition_failed", "PUT", ada, "x", "If-Match", first)
	s.expectProblem(412, "condition_failed", "DELETE", ada, "", "If-Match", first)
	if r := s.must("GET", ada+"?json", ""); r.objects(t)[0]["value"] != "new" || r.objects(t)[0]["expires"] != nil {
		t.Errorf("as an object: %s", r.text)
	}
	s.must("POST", ada+"/touch?ttl=1h", "")
	if r := s.must("GET", ada, ""); r.Header.Get("Quire-Expires") == "" || r.text != "new" || r.Header.Get("ETag") == second {
		t.Errorf("after a touch: %q %v", r.text, r.Header)
	}
	if r := s.must("DELETE", ada, ""); r.StatusCode != 204 {
		t.Errorf("deleted: %d", r.StatusCode)
	}
	s.expectProblem(404, "key_not_found", "GET", ada, "")
	s.expectProblem(400, "invalid_argument", "POST", ada+"/touch", "")
	s.expectProblem(412, "condition_failed", "PUT", ada, "x", "If-Match", `"nonsense"`)
	s.expectProblem(409, "wrong_topic_type", "PUT", "/v1/topics/counter/keys/a", "x")
	s.expectProblem(409, "wrong_topic_type", "GET", "/v1/topics/log/keys/a", "")
}

// Any byte string can be a key, and no key makes a request address another key or the topic.
func TestArbitraryKeysAreAddressable(t *testing.T) {
	s := open(t)
	keys := []string{"a/b", "a b+c", "%2F", "é", "\xff\x00", "..", ".", "", "add", "a?b#c", strings.Repeat("k", 4096)}
	for i, key := range keys {
		query := "/v1/topics/cache/keys?key=" + url.QueryEscape(key)
		s.must("PUT", query, fmt.Sprint(i))
		inPath := "/v1/topics/cache/keys/" + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")
		if key == "" {
			inPath = "/v1/topics/cache/keys?key64="
		}
		for _, path := range []string{query, inPath} {
			if r := s.do("GET", path, ""); r.text != fmt.Sprint(i) {
				t.Errorf("%.80s: %d %s, want %d", path, r.StatusCode, r.text, i)
			}
		}
	}
	if got := s.must("GET", "/v1/topics/cache/keys?key64=_wA=", "").text; got != "4" {
		t.Errorf("in base64: %s", got)
	}
	for _, path := range []string{"/v1/topics/cache/keys/..", "/v1/topics/cache/keys/.", "/v1/topics/cache/keys/", "/v1/topics/cache/keys/a//b"} {
		s.expectProblem(400, "invalid_argument", "DELETE", path, "")
	}
	s.expectProblem(413, "record_too_large", "GET", "/v1/topics/cache/keys/"+strings.Repeat("k", 4097), "")
	var listed []string
	cursor := ""
	for page := "/v1/topics/cache/keys?max=3"; ; page = "/v1/topics/cache/keys?max=3&from=" + cursor {
		r := s.must("GET", page, "")
		for _, o := range r.objects(t) {
			if o["type"] == nil {
				listed = append(listed, fmt.Sprint(o["value"]))
			}
		}
		if _, cursor = r.values(t); cursor == "" {
			break
		}
	}
	if slices.Sort(listed); len(listed) != len(keys) || len(slices.Compact(listed)) != len(keys) {
		t.Errorf("the scan has %q", listed)
	}
	s.expectProblem(400, "cursor_invalid", "GET", "/v1/topics/cache/keys?from=s&prefix=a", "")
}

func TestCounterAddRetryIsDeduplicated(t *testing.T) {
	s := open(t)
	const home = "/v1/topics/counter/keys/home"
	for i, want := range []string{"2\n", "2\n", "1\n"} {
		delta := []string{"2", "2", "-1"}[i]
		if got := s.must("POST", home+"/add?delta="+delta, "", "Idempotency-Key", `"request-`+delta+`"`).text; got != want {
			t.Errorf("add %d = %q, want %q", i, got, want)
		}
	}
	for _, seq := range []string{"0", "1", "0", "1"} {
		s.must("POST", home+"/add", "", "Producer-Id", "job", "Producer-Seq", seq)
	}
	if r := s.must("GET", home, ""); r.text != "3\n" {
		t.Errorf("the sum is %s", r.text)
	}
	s.must("POST", home+"/add?delta=9223372036854775800", "")
	s.expectProblem(422, "sum_overflow", "POST", home+"/add?delta=100", "")
	for _, delta := range []string{"9223372036854775808", "1.5", "1e3", "x"} {
		s.expectProblem(400, "invalid_argument", "POST", home+"/add?delta="+delta, "")
	}
	if r := s.must("GET", "/v1/topics/counter/keys?prefix=h", ""); r.text != "{\"key\":\"home\",\"sum\":9223372036854775803}\n" {
		t.Errorf("listed %s", r.text)
	}
}

func TestProducerRetryIsDeduplicated(t *testing.T) {
	s := open(t)
	const log = "/v1/topics/log/records"
	for _, headers := range [][]string{
		{"Idempotency-Key", "order-7"},
		{"Producer-Id", "shop", "Producer-Seq", "0"},
		{"Producer-Id", "shop", "Producer-Seq", "7", "Producer-Epoch", "1"},
	} {
		if r := s.must("POST", log+"?key=a", "x", headers...); strings.Contains(r.text, "repeated") {
			t.Errorf("%v: %s", headers, r.text)
		}
		if r := s.must("POST", log+"?key=a", "x", headers...); !strings.Contains(r.text, `"repeated":true`) {
			t.Errorf("%v again: %s", headers, r.text)
		}
	}
	s.expectProblem(409, "producer_fenced", "POST", log, "x", "Producer-Id", "shop", "Producer-Seq", "8")
	for range 2 {
		s.must("POST", log, "{\"key\":\"a\",\"value\":\"1\"}\n{\"value\":\"2\"}\n", "Content-Type", linesType, "Idempotency-Key", "upload-1")
	}
	if values, _ := s.must("GET", log, "").values(t); len(values) != 5 {
		t.Errorf("stored values = %q, want 5", values)
	}
	s.expectProblem(400, "invalid_argument", "POST", log, "x", "Producer-Id", "shop")
	s.expectProblem(400, "invalid_argument", "POST", log, "x", "Producer-Id", "shop", "Producer-Seq", "-1")
	s.expectProblem(400, "invalid_argument", "POST", log, "x", "Idempotency-Key", strings.Repeat("k", 256))
}

// A log with a key index supports conditional appends, so that concurrent writers detect conflicts.
func TestIndexedLogSupportsConditionalAppend(t *testing.T) {
	s := open(t)
	const ada = "/v1/topics/accounts/records?key=ada"
	first := s.must("POST", ada, "opened", "If-None-Match", "*").Header.Get("ETag")
	s.expectProblem(412, "condition_failed", "POST", ada, "opened", "If-None-Match", "*")
	second := s.must("POST", ada, "paid", "If-Match", first).Header.Get("ETag")
	s.expectProblem(412, "condition_failed", "POST", ada, "paid", "If-Match", first)
	if last := s.must("GET", ada, "").objects(t)[1]; `"`+last["version"].(string)+`"` != second {
		t.Errorf("last record = %v, want version %s", last, second)
	}
	s.expectProblem(409, "no_key_index", "POST", "/v1/topics/log/records?key=a", "x", "If-None-Match", "*")
}

func TestWatchSendsSnapshotThenChanges(t *testing.T) {
	s := open(t)
	const keys = "/v1/topics/cache/keys"
	s.must("PUT", keys+"/a1", "old")
	s.must("PUT", keys+"/b1", "other")
	l := s.listen(keys + "?retained&prefix=a")
	expect := func(want ...string) (id string) {
		t.Helper()
		for _, w := range want {
			e, ok := l.next()
			if !ok || e.kind != "change" || !strings.Contains(e.data, w) {
				t.Fatalf("%+v, want %s", e, w)
			}
			id = e.id
		}
		return id
	}
	expect("resync-begin", `"type":"put","key":"a1","value":"old"`, "resync-end")
	s.must("PUT", keys+"/b1", "not told")
	s.must("PUT", keys+"/a2", "new")
	id := expect(`"key":"a2","value":"new"`)
	l.leave()
	s.must("DELETE", keys+"/a1", "")
	l = s.listen(keys+"?retained&prefix=a", "Last-Event-ID", id)
	expect(`"type":"deleted","key":"a1"`)

	l = s.listen("/v1/topics/counter/keys/home?retained")
	expect("resync-begin", "resync-end")
	s.must("POST", "/v1/topics/counter/keys/home/add?delta=5", "")
	expect(`{"key":"home","sum":5}`)
	s.expectProblem(400, "invalid_argument", "GET", "/v1/topics/log/keys", "", "Accept", "text/event-stream")
}

func TestRepeatedAddReturnsFirstSum(t *testing.T) {
	s := open(t)
	for i, path := range []string{"/k/add?delta=2", "/k/add?delta=2", "/add?key=k&delta=2"} {
		r := s.must("POST", "/v1/topics/counter/keys"+path, "", "Idempotency-Key", "once")
		if repeated := r.Header.Get("Quire-Repeated") == "true"; r.text != "2\n" || repeated != (i > 0) {
			t.Errorf("request %d: sum %q, repeated %v", i, r.text, repeated)
		}
	}
}
