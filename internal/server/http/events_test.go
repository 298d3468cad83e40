package httpfront

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// event is a server-sent event as a browser would parse it.
type event struct{ id, kind, data string }

// listener is a minimal SSE client.
type listener struct {
	t     *testing.T
	in    *bufio.Scanner
	head  http.Header
	leave context.CancelFunc
}

func (s *site) listen(path string, headers ...string) *listener {
	s.t.Helper()
	ctx, leave := context.WithCancel(s.t.Context())
	s.t.Cleanup(leave)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header.Set("Accept", "text/event-stream")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s", path, resp.Status)
	}
	return &listener{s.t, bufio.NewScanner(resp.Body), resp.Header, leave}
}

// next returns the next event, or false at the end of the stream.
func (l *listener) next() (e event, ok bool) {
	l.t.Helper()
	var data []string
	for l.in.Scan() {
		name, value, _ := strings.Cut(l.in.Text(), ": ")
		switch name {
		case "id":
			e.id = value
		case "event":
			e.kind = value
		case "data":
			data = append(data, value)
		}
		if l.in.Text() == "" && data != nil {
			e.data = strings.Join(data, "\n")
			return e, true
		}
	}
	return e, false
}

// initialID returns the ID that the server sends before the first event.
func (l *listener) initialID() string {
	l.t.Helper()
	for l.in.Scan() {
		if id, ok := strings.CutPrefix(l.in.Text(), "id: "); ok {
			return id
		}
	}
	l.t.Fatalf("the stream has ended: %v", l.in.Err())
	return ""
}

func (l *listener) value() (value, id string) {
	l.t.Helper()
	e, ok := l.next()
	if !ok {
		l.t.Fatalf("the stream has ended: %v", l.in.Err())
	}
	var o struct{ Value string }
	if err := json.Unmarshal([]byte(e.data), &o); err != nil || e.kind != "record" {
		l.t.Fatalf("%+v: %v", e, err)
	}
	return o.Value, e.id
}

// A browser that reconnects with its last event ID gets every record exactly once.
func TestSSEResumesAfterLastEventID(t *testing.T) {
	s := open(t)
	var lines strings.Builder
	for i := range 10 {
		fmt.Fprintf(&lines, "{\"value\":\"%d\"}\n", i)
	}
	s.must("POST", "/v1/topics/log/records", lines.String(), "Content-Type", linesType)
	var got []string
	id := ""
	for range 5 {
		l := s.listen("/v1/topics/log/records?from=start", "Last-Event-ID", id)
		if l.head.Get("Content-Type") != "text/event-stream" || !strings.Contains(l.head.Get("Cache-Control"), "no-cache") {
			t.Errorf("the header is %v", l.head)
		}
		for range 2 {
			var value string
			value, id = l.value()
			got = append(got, value)
		}
		l.leave()
	}
	if want := strings.Split("0 1 2 3 4 5 6 7 8 9", " "); !slices.Equal(got, want) {
		t.Errorf("read %q", got)
	}
	l := s.listen("/v1/topics/log/records?raw", "Last-Event-ID", id)
	s.must("POST", "/v1/topics/log/records", "two\r\nlines")
	if e, _ := l.next(); e.data != "two\nlines" {
		t.Errorf("the raw value came as %q", e.data)
	}
}

// A browser that disconnects before its first event still gets the records appended in the meantime.
func TestSSEFromEndResumesAtOriginalPosition(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/records", "old")
	l := s.listen("/v1/topics/log/records?from=end")
	id := l.initialID()
	l.leave()
	s.must("POST", "/v1/topics/log/records", "meanwhile")
	if value, _ := s.listen("/v1/topics/log/records?from=end", "Last-Event-ID", id).value(); value != "meanwhile" {
		t.Errorf("the first record is %q", value)
	}
}

func TestMultiTopicSSEResumesEachTopic(t *testing.T) {
	s := open(t)
	const both = "/v1/events?topic=log&topic=accounts"
	for i := range 3 {
		s.must("POST", "/v1/topics/log/records", fmt.Sprint("log ", i))
		s.must("POST", "/v1/topics/accounts/records", fmt.Sprint("accounts ", i))
	}
	var got []string
	id := ""
	for range 6 { // either topic may deliver first after each reconnect
		l := s.listen(both, "Last-Event-ID", id)
		e, ok := l.next()
		var o struct{ Topic, Value string }
		if err := json.Unmarshal([]byte(e.data), &o); err != nil || !ok || !strings.HasPrefix(o.Value, o.Topic) {
			t.Fatalf("%+v: %v", e, err)
		}
		got, id = append(got, o.Value), e.id
		l.leave()
	}
	slices.Sort(got)
	if want := []string{"accounts 0", "accounts 1", "accounts 2", "log 0", "log 1", "log 2"}; !slices.Equal(got, want) {
		t.Errorf("read %q", got)
	}
	s.expectProblem(404, "topic_not_found", "GET", "/v1/events?topic=log&topic=nothing", "")
	s.expectProblem(400, "invalid_argument", "GET", "/v1/events?topic=log&topic=log", "")
	s.expectProblem(400, "invalid_argument", "GET", "/v1/events", "")
}

func TestSSEReportsTopicDeletion(t *testing.T) {
	s := open(t)
	l := s.listen("/v1/topics/log/records?from=end")
	if err := s.broker.Topics.Admin().DeleteTopic(t.Context(), "log"); err != nil {
		t.Fatal(err)
	}
	e, _ := l.next()
	if e.kind != "error" || !strings.Contains(e.data, `"code":"cursor_topic_gone"`) {
		t.Errorf("the last event is %+v", e)
	}
	if e, ok := l.next(); ok {
		t.Errorf("unexpected event %+v after the error", e)
	}
	// A browser that reconnects gets an error status, which stops it from retrying.
	s.expectProblem(410, "cursor_topic_gone", "GET", "/v1/topics/log/records?from="+s.deletedTopicCursor(), "", "Accept", "text/event-stream")
}

// deletedTopicCursor returns a cursor into a topic that has been deleted.
func (s *site) deletedTopicCursor() string {
	s.create("short", catalog.Log, nil)
	cursor := s.must("GET", "/v1/topics/short/records", "").Header.Get("Quire-Cursor")
	if err := s.broker.Topics.Admin().DeleteTopic(s.t.Context(), "short"); err != nil {
		s.t.Fatal(err)
	}
	return cursor
}

func TestDrainEndsSSEAndLongPolls(t *testing.T) {
	s := open(t)
	l := s.listen("/v1/topics/log/records?from=end")
	polled := make(chan reply)
	go func() { polled <- s.do("GET", "/v1/topics/log/records?wait=1m", "") }()
	s.server.Drain()
	if e, ok := l.next(); ok {
		t.Errorf("got event %+v, want the stream to end", e)
	}
	if r := <-polled; r.StatusCode != http.StatusOK || r.Header.Get("Quire-Cursor") == "" {
		t.Errorf("the poll got %d %s", r.StatusCode, r.text)
	}
}
