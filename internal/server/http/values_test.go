package httpfront

import (
	"bufio"
	"net/http"
	"strings"
	"testing"
)

func TestSettingsAcceptNumbersAndBooleans(t *testing.T) {
	s := open(t)
	got := s.must("PUT", "/v1/topics/t", `{"settings":{"max_value_bytes":2048,"key_index":true,"retention_age":"1d"}}`).text
	if !strings.Contains(got, `"key_index":"true"`) || !strings.Contains(got, `"max_value_bytes":"2048"`) {
		t.Errorf("created %s", got)
	}
	s.must("PATCH", "/v1/topics/t", `{"settings":{"retention_bytes":1000000}}`)
	for _, settings := range []string{`{"retention_bytes":[1]}`, `{"retention_bytes":-1}`, `[]`, `{"key_index":1,"key_index":2}`} {
		s.expectStatus(400, "PATCH", "/v1/topics/t", `{"settings":`+settings+`}`)
	}
}

func TestFromAcceptsCommandLineFormats(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/records", "v")
	for from, want := range map[string]int{
		"START": 1, "End": 0, "2001-03-04": 1, "2001-03-04%2010:00": 1, "2001-03-04T10:00:00%2B0100": 1, "2001-03-04T10:00:00+01:00": 1,
		"0001-01-01": 1, "1970-01-01": 1, "9999-12-31": 0, "2562047h": 1,
	} {
		if values, _ := s.must("GET", "/v1/topics/log/records?from="+from, "").values(t); len(values) != want {
			t.Errorf("from=%s returns %d records, want %d", from, len(values), want)
		}
	}
}

func TestLongestLifetimesDoNotOverflow(t *testing.T) {
	s := open(t)
	s.must("PUT", "/v1/stream/ttl", "", "Stream-TTL", "9007199254740991")
	if got := s.must("HEAD", "/v1/stream/ttl", "").Header.Get("Stream-TTL"); got != "9007199254740991" {
		t.Errorf("Stream-TTL is %s", got)
	}
	s.must("PUT", "/v1/stream/late", "", "Stream-Expires-At", "9999-12-31T23:59:59Z")
	s.must("GET", "/v1/stream/late", "")
	s.must("PUT", "/v1/stream/epoch", "", "Stream-Expires-At", "1970-01-01T00:00:00Z")
	s.expectStatus(404, "GET", "/v1/stream/epoch", "")

	const longest = "9223372036854ms"
	s.must("PUT", "/v1/topics/cache/keys/k?ttl="+longest, "v")
	s.must("POST", "/v1/topics/cache/keys/k/touch?ttl="+longest, "")
	s.must("GET", "/v1/topics/cache/keys/k", "")
	s.must("POST", "/v1/topics/counter/keys/k/add?ttl="+longest, "")
	if got := s.must("GET", "/v1/topics/counter/keys/k", "").text; got != "1\n" {
		t.Errorf("counter is %q", got)
	}
	s.expectStatus(400, "PUT", "/v1/topics/cache/keys/k?ttl=9223372036855ms", "v")
	s.must("POST", "/v1/topics/log/records?delay="+longest, "later")
	if got := s.must("POST", "/v1/topics/log/queues/q/claim", "").text; got != "" {
		t.Errorf("claimed a delayed record: %s", got)
	}
	s.expectStatus(400, "POST", "/v1/topics/log/queues/q/claim?lease="+longest, "")
	s.expectStatus(400, "POST", "/v1/topics/log/groups/g/next", `{"wait":"0","session":"`+longest+`"}`)
}

func TestCounterRecordsShowDeltas(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/counter/keys/k/add?delta=12", "")
	s.must("POST", "/v1/topics/counter/keys/k/add?delta=-5", "")
	const path = "/v1/topics/counter/records"
	if got := s.must("GET", path, "").text; !strings.Contains(got, `"delta":12,"sum":12`) || !strings.Contains(got, `"delta":-5,"sum":7`) {
		t.Errorf("records: %s", got)
	}
	for query, want := range map[string]string{"": `"delta":12,"sum":12}`, "?raw": "data: 12"} {
		req, err := http.NewRequestWithContext(t.Context(), "GET", s.url+path+query, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Accept", "text/event-stream")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(resp.Body)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "data:") {
		}
		if !strings.HasSuffix(lines.Text(), want) {
			t.Errorf("first event of %q: %q, want %s", query, lines.Text(), want)
		}
		_ = resp.Body.Close()
	}
}
