package client

import "time"

// pollSizer adapts the number of records that [Member.Poll] returns. Records being processed cannot be
// reassigned to another member, so it starts small and aims for a size that the application processes quickly.
// If the processing time barely depends on the size, as with a bulk insert, the size keeps growing.
type hand struct {
	most int
	// given is the number of records returned by the last poll, and at is when they were returned.
	given int
	at    time.Time
	// before and beforeTook are the record count and processing time of the last poll before the size changed.
	before     int
	beforeTook time.Duration
}

const (
	firstHand = 16
	mostHand  = 10_000 // the broker's limit for one response
	// If processing takes less than fastPoll, the size grows. If it takes more than slowPoll, the size shrinks
	// to take about half of slowPoll.
	shortHand = 150 * time.Millisecond
	longHand  = time.Second
)

// next returns the size of the next poll. now is the time at which the application finished the previous one.
func (h *hand) next(now time.Time) int {
	took, most := now.Sub(h.at), h.most
	switch byRecord := h.byRecord(took); {
	case most == 0:
		most = firstHand
	case h.given == 0:
	case h.given == most && (took < shortHand || !byRecord || h.before == 0 && took < longHand):
		most = min(4*most, mostHand)
	case took > longHand && byRecord:
		most = max(int(longHand/2*time.Duration(h.given)/took), 1)
	}
	if h.given > 0 && most != h.most {
		h.before, h.beforeTook = h.given, took
	}
	h.most, h.given = most, 0
	return most
}

// scalesWithSize reports whether the processing time was mostly per-record cost, as estimated from two polls of
// different sizes.
func (h *hand) byRecord(took time.Duration) bool {
	n := h.given - h.before
	if h.before == 0 || n == 0 {
		return true
	}
	return (took-h.beforeTook)/time.Duration(n)*time.Duration(h.given) >= took/2
}

// observe records that a poll returned n records.
func (h *hand) give(n int, now time.Time) { h.given, h.at = n, now }
