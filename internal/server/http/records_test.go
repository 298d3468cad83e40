package httpfront

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
)

func TestValueIsAppendedVerbatim(t *testing.T) {
	s := open(t)
	bodies := []string{`{"id":7}`, "", "\xff\x00\r\n", strings.Repeat("x", 100_000), "a=b&c=%20"}
	for i, contentType := range []string{"", "application/json", "application/octet-stream", "text/plain", "application/x-www-form-urlencoded"} {
		r := s.must("POST", "/v1/topics/log/records?key=ada&header=kind%3Dfirst", bodies[i], "Content-Type", contentType)
		if r.objects(t)[0]["records"] != 1.0 {
			t.Errorf("%s: %s", contentType, r.text)
		}
	}
	list := s.must("GET", "/v1/topics/log/records?key=ada", "").objects(t)
	if len(list) != len(bodies)+1 || list[0]["key"] != "ada" || list[0]["headers"].(map[string]any)["kind"] != "first" || list[0]["version"] == nil {
		t.Fatalf("read %v", list)
	}
	for i, body := range bodies {
		want := any(body)
		if i == 2 {
			want = map[string]any{"base64": "/wANCg=="}
		}
		if fmt.Sprint(list[i]["value"]) != fmt.Sprint(want) {
			t.Errorf("value %d is %.60v, want %.60v", i, list[i]["value"], want)
		}
	}
}

func TestReadOutputIsValidUpload(t *testing.T) {
	s := open(t)
	lines := `{"key":"a","value":"1","headers":{"h":["x","y"]},"time":"2026-12-24T07:00:00Z"}` + "\n\r\n" +
		`{"key":{"base64":"/w=="},"value":{"base64":"gIE="}}` + "\n" + `{"value":"last"}`
	if r := s.must("POST", "/v1/topics/log/records", lines, "Content-Type", linesType+"; charset=utf-8"); r.text != "{\"records\":3}\n" {
		t.Errorf("response = %s, want 3 records", r.text)
	}
	read := s.must("GET", "/v1/topics/log/records", "").text
	s.create("copy", catalog.Log, nil)
	s.must("POST", "/v1/topics/copy/records", read, "Content-Type", linesType)
	copied := s.must("GET", "/v1/topics/copy/records", "").objects(t)
	for i, o := range (reply{text: read}).objects(t)[:3] {
		delete(o, "append_time")
		delete(copied[i], "append_time")
		if fmt.Sprint(o) != fmt.Sprint(copied[i]) {
			t.Errorf("record %d is %v, and its copy %v", i, o, copied[i])
		}
	}
}

func TestCursorResumesAndLongPollWaits(t *testing.T) {
	s := open(t)
	for i := range 5 {
		s.must("POST", "/v1/topics/log/records", fmt.Sprint(i))
	}
	var all []string
	cursor := "start"
	for range 3 {
		r := s.must("GET", "/v1/topics/log/records?max=2&from="+cursor, "")
		values, next := r.values(t)
		if next != r.Header.Get("Quire-Cursor") {
			t.Errorf("cursor is %s in the body but %s in the header", next, r.Header.Get("Quire-Cursor"))
		}
		all, cursor = append(all, values...), next
	}
	if want := []string{"0", "1", "2", "3", "4"}; !slices.Equal(all, want) {
		t.Errorf("read %q, want %q", all, want)
	}
	// An empty response still has a cursor.
	if values, next := s.must("GET", "/v1/topics/log/records?wait=1ms&from="+cursor, "").values(t); len(values) > 0 || next == "" {
		t.Errorf("at the end: %q, %q", values, next)
	}
	polled := make(chan reply)
	go func() { polled <- s.do("GET", "/v1/topics/log/records?wait=50s&from="+cursor, "") }()
	s.must("POST", "/v1/topics/log/records", "new")
	if values, _ := (<-polled).values(t); !slices.Equal(values, []string{"new"}) {
		t.Errorf("the poll got %q", values)
	}
}

func TestLargeUploadKeepsOrder(t *testing.T) {
	s := open(t)
	const n = 20_000
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "{\"key\":\"k\",\"value\":\"%d %s\"}\n", i, strings.Repeat("x", 100))
	}
	if r := s.must("POST", "/v1/topics/log/records", b.String(), "Content-Type", linesType); r.text != fmt.Sprintf("{\"records\":%d}\n", n) {
		t.Errorf("unexpected response %s", r.text)
	}
	next, cursor := 0, "start"
	for next < n {
		values, c := s.must("GET", "/v1/topics/log/records?from="+cursor, "").values(t)
		for _, v := range values {
			if !strings.HasPrefix(v, fmt.Sprint(next, " ")) {
				t.Fatalf("got record %.20q, want %d", v, next)
			}
			next++
		}
		if len(values) == 0 {
			t.Fatalf("read %d records, want %d", next, n)
		}
		cursor = c
	}
}

// The error names the rejected line, and the lines before it are appended.
func TestUploadReportsBadLineAndKeepsEarlierLines(t *testing.T) {
	s := open(t)
	for body, code := range map[string]string{
		"{\"value\":\"a\"}\n\n{\"value\":\"b\"}\n{\"valeu\":1}\n{\"value\":\"c\"}":                                          "invalid_argument",
		"{\"value\":\"a\"}\n{\"value\":\"b\"}\n\n{\"value\":\"b\",\"value\":\"\"}":                                          "invalid_argument",
		"{\"value\":\"a\"}\n{\"value\":\"b\"}\n\n{\"value\":\"\xff\"}":                                                      "invalid_argument",
		"{\"value\":\"a\"}\n{\"value\":\"b\"}\n\n{\"value\":\"cut of":                                                       "invalid_argument",
		"{\"value\":\"a\"}\n{\"value\":\"b\"}\n\n{\"key\":\"" + strings.Repeat("k", record.MaxKey+1) + "\",\"value\":\"\"}": "record_too_large",
		"{\"value\":\"a\"}\n{\"value\":\"b\"}\n\n{\"value\":\"" + strings.Repeat("v", record.MaxValue+1) + "\"}":            "record_too_large",
		"{\"value\":\"a\"}\n{\"value\":\"b\"}\n\n{\"value\":\"" + strings.Repeat("v", maxLine):                              "record_too_large",
	} {
		want := map[string]int{"invalid_argument": 400, "record_too_large": 413}[code]
		from := s.must("GET", "/v1/topics/log/records?from=end", "").Header.Get("Quire-Cursor")
		p := s.expectProblem(want, code, "POST", "/v1/topics/log/records", body, "Content-Type", linesType)
		if p["line"] != 4.0 || p["records"] != 2.0 || !strings.HasPrefix(p["detail"].(string), "line 4: ") {
			t.Errorf("%.80q: %v", body, p)
		}
		if values, _ := s.must("GET", "/v1/topics/log/records?from="+from, "").values(t); !slices.Equal(values, []string{"a", "b"}) {
			t.Errorf("%.80q: stored values = %q, want [a b]", body, values)
		}
	}
}

func TestReadStartsAtRequestedPosition(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/records", "old")
	for from, want := range map[string]int{
		"start": 1, "end": 0, "1h": 1, "2026-01-01T00:00:00Z": 1, fmt.Sprint(time.Now().Add(time.Hour).Unix()): 0,
	} {
		if values, _ := s.must("GET", "/v1/topics/log/records?from="+from, "").values(t); len(values) != want {
			t.Errorf("from %s: %q, want %d records", from, values, want)
		}
	}
	s.expectProblem(400, "cursor_invalid", "GET", "/v1/topics/log/records?from=yesterday", "")
	s.expectProblem(400, "cursor_invalid", "GET", "/v1/topics/log/records?from=c"+strings.Repeat("a", 40), "")
}
