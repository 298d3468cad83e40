package coordinator

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// This file keeps the responses to claims within the memory of the broker that serves the client.
//
// That broker cannot reserve memory for the largest response in advance, because a claim may wait for minutes. Nor can
// it reserve afterwards, because it would hold the records while it waits for the memory. So it states in MaxBytes how
// much it can take. If the ready records are larger, the queue leases none and returns NeededBytes. The broker reserves
// that much and repeats the claim without waiting; see api.Queues.Claim.

// offerTimeout is how long records that were too large for a claim are hidden from other waiting claims. Without this,
// one large record would make every waiting consumer reserve memory and claim again.
const offerTimeout = 50 * time.Millisecond

// offer counts the ready records for which a repeated claim is expected.
type offer struct {
	records int
	until   time.Time
}

// pending returns the number of offered records.
func (o *offer) pending() int {
	if o.records > 0 && time.Until(o.until) <= 0 {
		o.records = 0
	}
	return o.records
}

func (o *offer) add(n int) { *o = offer{o.pending() + n, time.Now().Add(offerTimeout)} }

func (o *offer) remove(n int) { o.records = max(o.records-n, 0) }

// neededBytes returns 0 if a response of the given size is acceptable for m. Otherwise it returns the limit with which
// to repeat the claim. The limit at least doubles, so that the repetitions end even if more records keep arriving.
func neededBytes(m *quirev1.ClaimRequest, size int) uint32 {
	limit := int(m.MaxBytes)
	if limit == 0 || limit >= maxClaimBytes || size <= limit {
		return 0
	}
	return uint32(min(max(size+size/8, 2*limit), maxClaimBytes))
}

// responseSizeLimiter returns a function that is called for each record in turn and reports whether it still
// fits in the response.
func (q *queue) responseSizeLimiter() func(keyindex.Place) bool {
	size := 0
	return func(p keyindex.Place) bool {
		before := size
		size += q.prefetch.size(p)
		return before == 0 || size <= maxClaimBytes
	}
}

// estimateResponse returns the size of a response with the leased records. It assumes that the records that are not
// prefetched have the size of recent ones. The caller must hold q.mu.
func (q *queue) estimateResponse(leases []rq.Lease) (size int) {
	for _, l := range leases {
		if n := q.prefetch.size(l.Place); n > 0 {
			size += n
		} else {
			size += q.recentRecordBytes
		}
	}
	return size
}

// undoIfTooLarge checks the size of a claim's response once its first records have been read, because they may be larger
// than estimated. If it is too large, undoIfTooLarge cancels the leases and returns the result of neededBytes.
func (q *queue) undoIfTooLarge(m *quirev1.ClaimRequest, leases []rq.Lease, read []*quirev1.QueueRecord) uint32 {
	if len(read) == 0 {
		return 0
	}
	mean := meanResponseBytes(read)
	needed := neededBytes(m, mean*len(leases))
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.recentRecordBytes = mean; needed > 0 {
		q.state.Undo(leases)
		q.offer.add(len(leases))
		q.notify()
	}
	return needed
}

// meanResponseBytes returns the mean size of the records in a response. It counts nil records as empty.
func meanResponseBytes(records []*quirev1.QueueRecord) int {
	size := 0
	for _, r := range records {
		size += r.SizeVT() + responseOverhead
	}
	return size / max(len(records), 1)
}

// claimIsDone reports whether a response ends the wait of a claim.
func claimIsDone(r *quirev1.ClaimResponse) bool { return len(r.Records) > 0 || r.NeededBytes > 0 }
