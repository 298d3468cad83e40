package native

import (
	"context"
	"math"
	"sync"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// requests tracks a connection's requests in flight.
type requests struct {
	limit int

	mu      sync.Mutex
	open    map[uint64]*request
	pending int           // requests whose final response is not queued yet
	settled chan struct{} // created by drained; closed when pending reaches 0
}

// request holds the state that Cancel and Credit frames act on.
type request struct {
	// cancel cancels the request. It is nil if the request cannot be canceled.
	cancel context.CancelCauseFunc
	// window is non-nil for a subscription.
	window *window
}

// uncancelable is the shared entry for all requests that always run to completion.
var uncancelable = &request{}

// begin registers a request. It returns LimitReached if too many are in flight, which fails only that request.
// It returns ProtocolViolation if the ID is in use, which closes the connection.
func (r *requests) begin(id uint64, req *request) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, used := r.open[id]; used {
		return status.New(status.ProtocolViolation, "request id %d is in use", id)
	}
	if len(r.open) >= r.limit {
		return status.New(status.LimitReached, "the connection has reached its limit of %d requests in flight", r.limit)
	}
	if r.open == nil {
		r.open = map[uint64]*request{}
	}
	r.open[id] = req
	r.pending++
	return nil
}

// end frees a request's ID and returns the number of requests still in flight. Call it before queuing the final
// response, because the client may reuse the ID as soon as it has the response.
func (r *requests) end(id uint64) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.open, id)
	return len(r.open)
}

// markResponded records that a request's final response is queued. Call it after queuing the response, because
// the connection may close once no request is pending.
func (r *requests) markResponded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending--
	if r.settled != nil && r.pending == 0 {
		close(r.settled)
		r.settled = nil
	}
}

// get returns the request with the given ID, or nil if it is not in flight.
func (r *requests) get(id uint64) *request {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open[id]
}

// drained returns a channel that is closed once all final responses are queued. No request may begin after this
// call.
func (r *requests) drained() <-chan struct{} {
	settled := make(chan struct{})
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == 0 {
		close(settled)
	} else {
		r.settled = settled
	}
	return settled
}

// window forwards flow-control credit to a subscription. It accumulates credit that arrives before the
// subscription exists.
type window struct {
	mu             sync.Mutex
	sub            api.Subscription
	records, bytes uint64
}

// grant adds credit.
func (w *window) grant(records, bytes uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sub != nil {
		w.sub.Grant(records, bytes)
		return
	}
	w.records, w.bytes = saturatingAdd(w.records, records), saturatingAdd(w.bytes, bytes)
}

// attach sets the subscription and grants it the accumulated credit.
func (w *window) attach(sub api.Subscription) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sub = sub
	sub.Grant(w.records, w.bytes)
}

// saturatingAdd returns a+b, or math.MaxUint64 on overflow.
func saturatingAdd(a, b uint64) uint64 {
	if a > math.MaxUint64-b {
		return math.MaxUint64
	}
	return a + b
}
