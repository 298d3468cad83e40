package queues

import "time"

// topUpTimeout limits how long a claim that has found fewer records than it wants waits for more to be read
// from storage.
const topUpTimeout = time.Second

// topUp is the state of a claim that has found fewer ready records than it wants.
//
// A queue reads ahead only as much as recent claims suggest, so the topic may have more records than are ready.
// Callers take a short claim to mean that the queue is drained. Such a claim therefore waits until the reader has
// reached the end of the topic, but never for new records to be appended.
type topUp struct {
	// claim is the sequence number of this claim request. It shows whether the log reader has reached the end
	// of the topic since the request arrived.
	claim    uint64
	deadline time.Time
}

// awaitsMore reports whether a claim for n records should wait although some are ready, and starts the reader if
// necessary. The caller holds the lock.
func (q *queue) awaitsMore(t *topUp, n int) bool {
	if q.state.Ready() >= n {
		return false
	}
	if t.deadline.IsZero() {
		t.deadline = time.Now().Add(topUpTimeout)
	}
	if time.Until(t.deadline) <= 0 {
		return false
	}
	r := &q.reader
	atEnd := r.atEndSince >= t.claim || r.wake != nil // a reader only long-polls at the end of the topic
	// Do not wait for the log reader if it has reached the end of the topic or has failed. Do not wait either
	// if an ordered queue has left the backlog of some keys in the log, because the rest of the topic may hold
	// nothing claimable.
	if atEnd || r.err != nil || q.state.HasLaggingKeys() {
		return q.scanning
	}
	r.recordClaim(0, n)
	q.readAhead()
	return r.running || q.scanning
}
