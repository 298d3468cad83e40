package inflight

import (
	"testing"
	"time"
)

func TestWindowStartsFurtherRequests(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		// The previous request took latency and had the cost. The requests in flight have started at time 0.
		latency     time.Duration
		cost        int
		inFlight    []int
		now         time.Duration
		full, ready bool
		retry       time.Duration
	}{
		{name: "idle", cost: 5000, ready: true},
		{name: "a fast response is awaited", latency: ms, cost: 1, inFlight: []int{1}, now: 5 * ms},
		{name: "a slow response is awaited briefly", latency: 5 * ms, cost: 1, inFlight: []int{1}, now: ms / 4, retry: 3 * ms / 4},
		{name: "a rejection is not a fast response", latency: ms, inFlight: []int{1}, now: ms, ready: true},
		{name: "a full request does not wait", cost: 1, inFlight: []int{1}, full: true, ready: true},
		{name: "too many requests", inFlight: []int{1, 1, 1}, now: ms, full: true},
		{name: "too many bytes", inFlight: []int{600, 400}, now: ms, full: true},
		{name: "large responses", cost: 500, inFlight: []int{1, 1}, now: ms, full: true},
	} {
		w := Window{Limits: Limits{Free: 1, Spacing: ms, MaxRequests: 3, MaxBytes: 1000}}
		w.Finish(0, w.Start(-c.latency, 5000), c.cost)
		for _, bytes := range c.inFlight {
			w.Start(0, bytes)
		}
		if ready, retry := w.Ready(c.now, c.full); ready != c.ready || retry != c.retry {
			t.Errorf("%s: got %v and a retry after %v, want %v and %v", c.name, ready, retry, c.ready, c.retry)
		}
	}
}

func TestWindowForgetsFastResponse(t *testing.T) {
	const slow = fastMemory * 2 / 3
	w := Window{Limits: Limits{Spacing: time.Millisecond}}
	w.Finish(0, w.Start(0, 1), 1)
	if w.Finish(slow, w.Start(0, 1), 1); !w.Fast() {
		t.Error("one slow response outweighs a fast one")
	}
	if w.Finish(2*slow, w.Start(slow, 1), 1); w.Fast() {
		t.Error("an old response still counts")
	}
}
