package httpfront

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

// Every offset returned to a client resumes with all later data, even across splits and merges of the topic.
func TestStreamResumesFromEveryOffset(t *testing.T) {
	s := open(t)
	text := []string{"Content-Type", "text/plain"}
	s.must("PUT", "/v1/stream/chat", "", text...)
	offsets, all := []string{"-1"}, ""
	for i := range 12 {
		said := fmt.Sprintf("%d;", i)
		got := s.must("POST", "/v1/stream/chat", said, text...)
		offsets, all = append(offsets, got.Header.Get("Stream-Next-Offset")), all+said
		if i%4 == 1 {
			s.must("POST", "/v1/topics/streams/split?key=chat"+strings.Repeat("x", i), "")
		} else if i%4 == 3 {
			s.must("POST", "/v1/topics/streams/merge", "")
		}
	}
	for i, offset := range offsets {
		want := strings.Join(strings.SplitAfter(all, ";")[i:], "")
		got := s.must("GET", "/v1/stream/chat?offset="+offset, "")
		if got.text != want || got.Header.Get("Stream-Next-Offset") != offsets[len(offsets)-1] || got.Header.Get("Stream-Up-To-Date") != "true" {
			t.Errorf("read after %s = %q, want %q", offset, got.text, want)
		}
		if i > 1 && offset <= offsets[i-1] {
			t.Errorf("offset %s comes after %s", offset, offsets[i-1])
		}
	}
	s.must("DELETE", "/v1/stream/chat", "")
	s.expectProblem(404, "key_not_found", "GET", "/v1/stream/chat", "")
	s.must("PUT", "/v1/stream/chat", "anew", text...)
	if got := s.must("GET", "/v1/stream/chat?offset=-1", ""); got.text != "anew" {
		t.Errorf("recreated stream has %q, want anew", got.text)
	}
}

func TestConcurrentStreamAppendsAreNotLost(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/stream/log", "", "Content-Type", "application/json")
	var writing sync.WaitGroup
	for i := range 8 {
		writing.Go(func() {
			for j := range 10 {
				got := s.do("POST", "/v1/stream/log", fmt.Sprintf(`[%d, "x"]`, i*10+j), "Content-Type", "application/json")
				if got.StatusCode != 204 {
					t.Errorf("an append: %d %s", got.StatusCode, got.text)
				}
			}
		})
	}
	writing.Wait()
	got := s.must("GET", "/v1/stream/log", "")
	for i := range 80 {
		if n := strings.Count(strings.Trim(got.text, "[]")+",", fmt.Sprintf(`%d,"x",`, i)); n < 1 {
			t.Errorf("message %d appears %d times", i, n)
		}
	}
	if n := strings.Count(got.text, `"x"`); n != 80 {
		t.Errorf("got %d messages, want 80", n)
	}
}

// A key that was not written as a stream is neither overwritten nor read as one.
func TestNonStreamKeyIsNotOverwritten(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/stream/first", "", "Content-Type", "text/plain")
	s.must("POST", "/v1/topics/streams/records?key=mine", "not a stream")
	s.expectProblem(409, "invalid_argument", "PUT", "/v1/stream/mine", "", "Content-Type", "text/plain")
	s.expectProblem(400, "invalid_argument", "PUT", "/v1/stream/a%00b", "")
	if got := s.must("GET", "/v1/topics/streams/keys/mine", ""); got.text != "not a stream" {
		t.Errorf("the newest record of a key is %q", got.text)
	}
}

// A client that knows a key's state at some version can read the records that follow it.
func TestKeyReadResumesAfterVersion(t *testing.T) {
	s := open(t)
	var versions []string
	for i := range 4 {
		s.must("POST", "/v1/topics/accounts/records?key=bob", "noise")
		got := s.must("POST", "/v1/topics/accounts/records?key=ada", fmt.Sprint(i))
		versions = append(versions, strings.Trim(got.Header.Get("ETag"), `"`))
		if i == 1 {
			s.must("POST", "/v1/topics/accounts/split", "")
		}
	}
	for i, version := range versions {
		var values []string
		for from := version; ; {
			more, cursor := s.must("GET", "/v1/topics/accounts/records?key=ada&from="+from, "").values(t)
			if len(more) == 0 {
				break
			}
			values, from = append(values, more...), cursor
		}
		if len(values) != 3-i || i < 3 && values[0] != fmt.Sprint(i+1) {
			t.Errorf("values after record %d = %q", i, values)
		}
	}
	s.expectProblem(400, "invalid_argument", "GET", "/v1/topics/accounts/records?key=ada&from=vNone", "")
}
