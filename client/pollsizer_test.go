package client

import (
	"testing"
	"time"
)

// simulatePolls simulates an application with a fixed cost per poll and a cost per record. It returns the
// resulting poll size and the longest processing time.
func simulatePolls(polls int, fixed, each time.Duration) (most int, longest time.Duration) {
	var h pollSizer
	now := time.Unix(0, 0)
	for i := range polls {
		n := h.next(now)
		h.observe(n, now)
		took := fixed + time.Duration(n)*each
		now = now.Add(took)
		if i > polls-5 {
			most, longest = max(most, n), max(longest, took)
		}
	}
	return most, longest
}

// An application that processes records one by one gets small polls, so that keys can be reassigned quickly.
func TestPollSizeShrinksForSlowConsumer(t *testing.T) {
	for _, each := range []time.Duration{time.Millisecond, 5 * time.Millisecond, 40 * time.Millisecond, time.Second, time.Minute} {
		if most, longest := simulatePolls(20, 0, each); longest > max(each, slowPoll) {
			t.Errorf("at %v per record, a poll of %d records takes %v, too long", each, most, longest)
		}
	}
}

func TestPollSizeGrowsForBulkConsumer(t *testing.T) {
	for _, fixed := range []time.Duration{0, 200 * time.Millisecond, 5 * time.Second} {
		if most, _ := simulatePolls(20, fixed, 10*time.Microsecond); most != maxPollSize {
			t.Errorf("at %v per poll, poll size = %d, want maxPollSize", fixed, most)
		}
	}
}
