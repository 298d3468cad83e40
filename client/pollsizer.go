package client

import "time"

// pollSizer adapts the number of records that [Member.Poll] returns. Records being processed cannot be
// reassigned to another member, so it starts small and aims for a size that the application processes quickly.
// If the processing time barely depends on the size, as with a bulk insert, the size keeps growing.
type pollSizer struct {
	size int
	// given is the number of records that the last poll returned. The field "at" is the time at which it
	// returned them.
	given int
	at    time.Time
	// before and beforeTook are the record count and the processing time of the last poll that used the
	// previous poll size.
	before     int
	beforeTook time.Duration
}

const (
	initialPollSize = 16
	maxPollSize     = 10_000 // the broker's limit for one response
	// If processing takes less than fastPoll, the size grows. If it takes more than slowPoll, the size shrinks
	// to take about half of slowPoll.
	fastPoll = 150 * time.Millisecond
	slowPoll = time.Second
)

// next returns the size of the next poll. now is the time at which the application finished the previous one.
func (h *pollSizer) next(now time.Time) int {
	took, most := now.Sub(h.at), h.size
	switch byRecord := h.scalesWithSize(took); {
	case most == 0:
		most = initialPollSize
	case h.given == 0:
	case h.given == most && (took < fastPoll || !byRecord || h.before == 0 && took < slowPoll):
		most = min(4*most, maxPollSize)
	case took > slowPoll && byRecord:
		most = max(int(slowPoll/2*time.Duration(h.given)/took), 1)
	}
	if h.given > 0 && most != h.size {
		h.before, h.beforeTook = h.given, took
	}
	h.size, h.given = most, 0
	return most
}

// scalesWithSize reports whether the processing time was mostly per-record cost, as estimated from two polls of
// different sizes.
func (h *pollSizer) scalesWithSize(took time.Duration) bool {
	n := h.given - h.before
	if h.before == 0 || n == 0 {
		return true
	}
	return (took-h.beforeTook)/time.Duration(n)*time.Duration(h.given) >= took/2
}

// observe records that a poll returned n records.
func (h *pollSizer) observe(n int, now time.Time) { h.given, h.at = n, now }
