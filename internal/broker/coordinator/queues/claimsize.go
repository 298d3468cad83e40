package queues

import (
	"cmp"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// This file keeps the responses to claims within the memory of the broker that serves the client.
//
// That broker cannot reserve memory for the largest response in advance, because a claim may wait for minutes. Nor can
// it reserve afterwards, because it would hold the records while it waits for the memory. So it states in MaxBytes how
// much it can take. If the ready records are larger, the queue leases none and returns NeededBytes. The broker reserves
// that much and repeats the claim, now without waiting and with AcceptFewer; see api.Queues.Claim.

// fitResponse returns how many of n records with the given sizes go into the response to m. If none do, it returns
// the limit with which to repeat the claim.
func fitResponse(m *quirev1.ClaimRequest, n int, size func(i int) int) (fit int, needed uint32) {
	if m.MaxBytes == 0 || m.MaxBytes >= maxClaimBytes {
		return n, 0
	}
	total := 0
	for i := range n {
		if total += size(i); total <= int(m.MaxBytes) {
			fit++
		}
	}
	if fit == n || fit > 0 && m.AcceptFewer {
		return fit, 0
	}
	return 0, uint32(min(total+total/8, maxClaimBytes))
}

// responseSizeLimiter returns a function that is called for each record in turn and reports whether it still
// fits in the response.
func (c *claims) responseSizeLimiter() func(keyindex.Place) bool {
	size := 0
	return func(p keyindex.Place) bool {
		before := size
		size += c.q.prefetch.size(p)
		return before == 0 || size <= maxClaimBytes
	}
}

// fitLeases cancels the leases whose records do not fit in the response to m, and returns the others. It assumes that
// records that are not prefetched have the size of recent ones. The caller must hold q.mu.
func (c *claims) fitLeases(m *quirev1.ClaimRequest, leases []rq.Lease) (kept []rq.Lease, needed uint32) {
	q := c.q
	fit, needed := fitResponse(m, len(leases), func(i int) int {
		return cmp.Or(q.prefetch.size(leases[i].Place), q.prefetch.recentSize)
	})
	if q.state.Undo(leases[fit:]); needed > 0 {
		q.dispatcher.Offer(q.now(), len(leases))
	}
	return leases[:fit], needed
}

// fitRecords returns the records that fit in the response to m, once the first of n leased records have been read.
// They may be larger than fitLeases assumed.
func (c *claims) fitRecords(m *quirev1.ClaimRequest, n int, read []*quirev1.QueueRecord) (kept []*quirev1.QueueRecord, needed uint32) {
	q := c.q
	if len(read) == 0 {
		return nil, 0
	}
	size := func(i int) int { return read[min(i, len(read)-1)].SizeVT() + responseOverhead }
	fit, needed := fitResponse(m, n, size)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.prefetch.recentSize = size(n - 1); needed > 0 {
		q.dispatcher.Offer(q.now(), n)
	}
	return read[:min(fit, len(read))], needed
}

// ClaimIsDone reports whether a response ends the wait of a claim.
func ClaimIsDone(r *quirev1.ClaimResponse) bool {
	return len(r.Records) > 0 || r.NeededBytes > 0 || r.ClaimAgain || r.Ended
}
