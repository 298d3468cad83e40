package httpfront

import (
	"net/http"
	"testing"
)

func TestStoppingServerStillServesRequests(t *testing.T) {
	s := open(t)
	s.server.PrepareShutdown()
	if r := s.do("GET", "/readyz", ""); r.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("readiness: got %d, want 503", r.StatusCode)
	}
	if r := s.must("POST", "/v1/topics/log/records", "x"); !r.Close {
		t.Error("the response keeps the connection open")
	}
	s.server.Drain()
	s.must("PUT", "/v1/stream/s", "")
	for _, wait := range [][3]string{
		{"GET", "/v1/topics/log/records?from=end&wait=1m"},
		{"POST", "/v1/topics/accounts/queues/q/claim?wait=1m"},
		{"POST", "/v1/topics/accounts/groups/g/next", `{"wait":"1m"}`},
		{"GET", "/v1/stream/s?offset=now&live=long-poll"},
	} {
		s.must(wait[0], wait[1], wait[2])
	}
}
