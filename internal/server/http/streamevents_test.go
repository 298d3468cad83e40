package httpfront

import (
	"context"
	"encoding/base64"
	"net/http/httptest"
	"strings"
	"testing"
)

// eventData returns the data of the events of one type, parsed as the HTML standard prescribes.
func eventData(stream, kind string) (all []string) {
	for event := range strings.SplitSeq(stream, "\n\n") {
		fields := map[string][]string{}
		for line := range strings.SplitSeq(strings.ReplaceAll(event, "\r", "\n"), "\n") {
			name, value, _ := strings.Cut(line, ":")
			fields[name] = append(fields[name], strings.TrimPrefix(value, " "))
		}
		if strings.Join(fields["event"], "") == kind {
			all = append(all, strings.Join(fields["data"], "\n"))
		}
	}
	return all
}

func TestEventDataKeepsWhitespace(t *testing.T) {
	for _, field := range []string{"data:", "data: "} {
		for _, value := range []string{"", " ", " upon", "  a\n b\n\n\tc ", "\n", "\n\nevent: x\n", ":"} {
			got := eventData("event: e\n"+string(appendData(nil, field, []byte(value))), "e")
			if len(got) != 1 || got[0] != value {
				t.Errorf("field %q: %q arrives as %q", field, value, got)
			}
		}
	}
}

func TestStreamEventsKeepText(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/stream/chat", " upon\r\n a\r\rtime\n", "Content-Type", "text/plain", "Stream-Closed", "true")
	const follow = "/v1/stream/chat?offset=-1&live=sse"
	if got := strings.Join(eventData(s.must("GET", follow, "").text, "data"), ""); got != " upon\n a\n\ntime\n" {
		t.Errorf("as text: %q", got)
	}
	r := s.must("GET", follow+"&encoding=base64", "")
	got, err := base64.StdEncoding.DecodeString(strings.Join(eventData(r.text, "data"), ""))
	if string(got) != " upon\r\n a\r\rtime\n" || err != nil || r.Header.Get("Stream-SSE-Data-Encoding") != "base64" {
		t.Errorf("as base64: %q, %v, %v", got, err, r.Header)
	}
}

func TestStreamNameMayContainSlashes(t *testing.T) {
	s := open(t)
	s.expectStatus(201, "PUT", "/v1/stream/team/chat/1", "one", "Content-Type", "text/plain")
	s.expectStatus(201, "PUT", "/v1/stream/team/fork", "", "Stream-Forked-From", "/v1/stream/team/chat/1")
	for _, name := range []string{"team/chat/1", "team%2Fchat%2F1", "team/fork"} {
		if got := s.must("GET", "/v1/stream/"+name, "").text; got != "one" {
			t.Errorf("%s has %q", name, got)
		}
	}
	s.expectStatus(404, "GET", "/v1/stream/team/chat", "")
	s.expectStatus(404, "PUT", "/v1/stream/__ds/subscriptions/s", "")
}

// The client reuses the connection, so a HEAD that never finished would block the next request.
func TestHeadOfWaitingRequestEnds(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/stream/chat", "")
	for _, path := range []string{
		"/v1/topics/log/records", "/v1/events?topic=log", "/v1/topics/cache/keys", "/v1/topics/cache/keys/k?retained",
		"/v1/stream/chat?offset=now&live=sse", "/v1/stream/chat?offset=now&live=long-poll",
	} {
		s.expectStatus(200, "HEAD", path, "", "Accept", "text/event-stream")
		s.expectStatus(200, "GET", "/healthz", "")
	}
	ctx, cancel := context.WithTimeout(t.Context(), maxWait/2)
	defer cancel()
	w := httptest.NewRecorder()
	s.server.serve(w, httptest.NewRequestWithContext(ctx, "HEAD", "/v1/topics/log/records?wait=1m", nil))
	if w.Code != 200 || ctx.Err() != nil {
		t.Errorf("HEAD of a long poll: %d, %v", w.Code, ctx.Err())
	}
}
