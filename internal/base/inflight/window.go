// Package inflight decides when a sender that combines queued operations into requests starts the next request.
//
// Waiting for the previous response gives the largest batches, and costs nothing while responses are fast. Across zones
// or on a slow disk, however, it adds half a round trip to every operation, and limits the throughput to one request per
// round trip. There, a [Window] waits for a response only briefly, and then starts further requests beside the first.
package inflight

import "time"

// Limits configures a Window.
type Limits struct {
	// Free is the number of requests in flight up to which the next one starts without delay.
	Free int
	// Spacing is the time after the start of one request at which a further one may start although it is not full.
	Spacing time.Duration
	// No request starts beyond Free while MaxRequests or MaxBytes are in flight.
	MaxRequests, MaxBytes int
}

// Window tracks the requests in flight of one sender. Times are durations since any fixed instant.
type Window struct {
	Limits

	requests, bytes int
	lastStart       time.Duration
	// lastCost is the cost of the request that finished last.
	lastCost int
	// fastUntil is fastMemory after the last request that took less than twice Spacing. fast is set if the request that
	// finished last did so before then.
	fastUntil time.Duration
	fast      bool
}

// fastMemory is how long one fast response shows that the receiver is near. Slow responses in between mean that a CPU is
// busy, which smaller batches would only make worse.
const fastMemory = time.Second

// Request is a request in flight.
type Request struct {
	start time.Duration
	bytes int
}

// Ready reports whether a request may start now. full is set if it has no room for further operations. If the result is
// false, the sender must ask again when an operation is queued, when a request finishes, and after retry unless that is
// zero.
func (w *Window) Ready(now time.Duration, full bool) (ready bool, retry time.Duration) {
	switch wait := w.lastStart + w.Spacing - now; {
	case w.requests < w.Free:
		return true, 0
	case w.requests >= w.MaxRequests, max(w.bytes, w.requests*w.lastCost) >= w.MaxBytes:
		return false, 0
	case full:
		return true, 0
	case w.fast:
		return false, 0
	case wait <= 0:
		return true, 0
	default:
		return false, wait
	}
}

// Fast reports whether responses can arrive so soon that they are worth waiting for.
func (w *Window) Fast() bool { return w.fast }

// Start records a request of the given size.
func (w *Window) Start(now time.Duration, bytes int) Request {
	w.requests, w.bytes, w.lastStart = w.requests+1, w.bytes+bytes, now
	return Request{now, bytes}
}

// Finish records the end of a request. cost is the number of bytes that it has stored or returned. A small request can
// have a large cost, so the requests in flight are assumed to cost as much as this one. A request without
// cost, such as a rejected one, may have skipped the slow steps, so it never counts as fast.
func (w *Window) Finish(now time.Duration, r Request, cost int) {
	w.requests, w.bytes = w.requests-1, w.bytes-r.bytes
	if cost > 0 && now-r.start < 2*w.Spacing {
		w.fastUntil = now + fastMemory
	}
	w.lastCost, w.fast = cost, now < w.fastUntil
}
