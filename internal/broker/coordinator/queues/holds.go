package queues

import (
	"cmp"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// describeHolds returns why this shard holds records back, or nil if it does not.
func (ds *describer) describeHolds() *quirev1.QueueHolds {
	q := ds.q
	q.mu.Lock()
	defer q.mu.Unlock()
	h := q.state.Holds(q.now())
	out := &quirev1.QueueHolds{Suspects: uint64(h.Suspects), Conflicts: h.Conflicts, RewoundKeys: uint32(h.RewoundKeys)}
	if err := q.dispatcher.ClaimFailure(q.now()); err != nil {
		out.ClaimError = coord.MessageOf(err)
	}
	switch h.Limit {
	case rq.ConcurrencyLimit:
		out.Limit = queuesettings.MaxConcurrency
	case rq.DeliveryRateLimit:
		out.Limit = queuesettings.MaxRate
	}
	if ds.payloads.outages.describe(out); out.SizeVT() == 0 {
		return nil
	}
	return out
}

// addHolds combines the holds of two shards, either of which may be nil.
func addHolds(a, b *quirev1.QueueHolds) *quirev1.QueueHolds {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	if a.Unreadable == 0 {
		a.UnreadableError, a.InBucket = b.UnreadableError, b.InBucket
	}
	a.Suspects, a.Unreadable = a.Suspects+b.Suspects, a.Unreadable+b.Unreadable
	a.Limit, a.Conflicts = cmp.Or(a.Limit, b.Limit), max(a.Conflicts, b.Conflicts)
	a.ClaimError, a.RewoundKeys = cmp.Or(a.ClaimError, b.ClaimError), a.RewoundKeys+b.RewoundKeys
	return a
}
