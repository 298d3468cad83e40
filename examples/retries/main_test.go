package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
)

// hang is the status of a receiver that never responds.
const hang = 0

func TestPolicy(t *testing.T) {
	for _, tc := range []struct {
		name     string
		statuses []int // the last one repeats
		pauses   []int // the seconds between the starts of the requests, to which jitter adds up to a fifth
		dead     string
	}{
		{name: "success", statuses: []int{204}},
		{name: "transient failure", statuses: []int{500, 408, 200}, pauses: []int{10, 20}},
		{name: "lasting failure", statuses: []int{502}, pauses: []int{10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600}, dead: "status 502"},
		{name: "permanent failure", statuses: []int{422}, dead: "record rejected: status 422"},
		{name: "hung request", statuses: []int{hang, 200}, pauses: []int{30 + 10}},
		{name: "more snoozes than attempts", statuses: append(slices.Repeat([]int{429}, 15), 200), pauses: slices.Repeat([]int{7}, 15)},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &receiver{statuses: tc.statuses}
				limit := 2 * time.Minute
				for _, seconds := range tc.pauses {
					limit += time.Duration(seconds+seconds/5) * time.Second
				}
				if dead := deliver(t, r, limit); dead != tc.dead {
					t.Errorf("the dead letter's reason is %q, want %q", dead, tc.dead)
				}
				if !slices.EqualFunc(r.pauses, tc.pauses, func(got, want int) bool { return got >= want && got <= want+want/5 }) {
					t.Errorf("the pauses are %v, want %v", r.pauses, tc.pauses)
				}
				if keys := slices.Compact(r.keys); len(keys) != 1 || keys[0] == "" {
					t.Errorf("the idempotency keys are %q, want the same in each request", keys)
				}
			})
		})
	}
}

func TestOldJobIsNoLongerSnoozed(t *testing.T) {
	err := outcome(response(http.StatusTooManyRequests), maxSnoozedAge)
	if err == nil || errors.Is(err, client.ErrReject) || err.Error() != "status 429" {
		t.Errorf("got %v, want an ordinary failure", err)
	}
}

// deliver runs a worker on one job for the given time, and returns the reason of its dead letter, if there is one.
func deliver(t *testing.T, r *receiver, limit time.Duration) (dead string) {
	broker := quiretest.New(t)
	broker.CreateTopic("webhooks", client.TopicConfig{})
	if _, err := broker.Client().Produce(t.Context(), "webhooks", record.Record{Value: []byte("paid")}); err != nil {
		t.Fatal(err)
	}
	q := broker.Client().Queue("webhooks", "sender")
	if _, err := q.Alter(t.Context(), documentedSettings(t)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if err := work(ctx, q, r, "http://receiver.test"); err != nil {
		t.Fatal(err)
	}
	if state, err := q.Describe(t.Context()); err != nil || state.Depth != 0 {
		t.Fatalf("the job is unfinished: %+v, %v", state, err)
	}
	for letter, err := range q.DeadLetters(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		dead = letter.Reason
	}
	return dead
}

// documentedSettings returns the queue's settings from the command in the program's comment.
func documentedSettings(t *testing.T) map[string]string {
	source, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(source), "quire queue set webhooks sender ")
	line, _, _ := strings.Cut(rest, "\n")
	settings := map[string]string{}
	for setting := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(setting, "=")
		settings[name] = value
	}
	return settings
}

// A receiver is an [http.RoundTripper] that responds with the given statuses, and records the requests.
type receiver struct {
	statuses []int

	mu     sync.Mutex
	last   time.Time
	pauses []int
	keys   []string
}

func (r *receiver) RoundTrip(req *http.Request) (*http.Response, error) {
	r.mu.Lock()
	code := r.statuses[min(len(r.keys), len(r.statuses)-1)]
	if len(r.keys) > 0 {
		r.pauses = append(r.pauses, int(time.Since(r.last).Seconds()))
	}
	r.last, r.keys = time.Now(), append(r.keys, req.Header.Get("Idempotency-Key"))
	r.mu.Unlock()
	if code == hang {
		<-req.Context().Done()
		return nil, req.Context().Err()
	}
	return response(code), nil
}

func response(code int) *http.Response {
	return &http.Response{StatusCode: code, Header: http.Header{"Retry-After": {"7"}}, Body: http.NoBody}
}
