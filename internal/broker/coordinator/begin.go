package coordinator

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Begin is the non-blocking fast path of Handle. It accepts acks, and claims of a single prefetched record, for
// an unsharded queue that this broker coordinates. For any other request it returns nil without effect, and the
// caller must use Handle.
func (c *Coordinator) Begin(m wire.Message) *wire.PendingResponse {
	q := c.openQueue(m)
	if q == nil || !q.beginRequest() {
		return nil
	}
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		defer q.ownedState.endRequest()
		return q.beginClaim(m)
	case *quirev1.SettleRequest:
		if m.Verdict == quirev1.SettleRequest_VERDICT_ACK && checkReceipts(m) == nil {
			return q.beginAck(m)
		}
	}
	q.ownedState.endRequest()
	return nil
}

// openQueue returns the queue that a claim or acknowledgement request addresses. It returns nil unless this
// broker has loaded the queue and still leads the range that stores the queue's state.
func (c *Coordinator) openQueue(m wire.Message) *queue {
	s, _ := targetOf(m)
	if !isRoutable(m) || c.stores[0].Load() == nil || c.locate(c.ctx, &s) != nil || s.store.LeaderEpoch(s.key) == 0 {
		return nil
	}
	c.mu.Lock()
	q, _ := c.sessions[s.id()].(*queue)
	c.mu.Unlock()
	if q == nil {
		return nil
	}
	select {
	case <-q.opened:
		if q.openErr == nil && q.admit(s.part, m) == nil {
			return q
		}
	default:
	}
	return nil
}

func (q *queue) beginClaim(m *quirev1.ClaimRequest) *wire.PendingResponse {
	n, lease, err := parseClaim(m)
	trimmed := q.c.b.TrimFilter(q.topic)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil || n > 1 || q.closedErr != nil || q.moving || !q.hasLeaderLease() {
		return nil
	}
	q.pollSchedule()
	q.used = time.Now()
	leases := q.lease(q.seeConsumer(m), q.now(), n, lease, func(p keyindex.Place) bool {
		// Leave records that were not prefetched, or were trimmed from the topic, to the slow path.
		return q.prefetch.has(p) && (trimmed == nil || !trimmed(p))
	})
	out := q.takePayloads(leases, n)
	if len(leases) == 0 {
		return nil
	}
	answer := q.claimResponse(leases, out)
	q.recordDelivery(leases, out, answer)
	return &wire.PendingResponse{Ready: func() bool { return true }, Answer: func(context.Context) (wire.Message, error) { return answer, nil }}
}

// beginAck applies an ack request in memory and returns its pending response. The request counts as in flight
// until the response's Answer function has been called.
func (q *queue) beginAck(m *quirev1.SettleRequest) *wire.PendingResponse {
	b := &wire.PendingResponse{}
	s := q.applySettle(m, q.ack, func() (done <-chan error) {
		done, b.Save = q.saveInline()
		return done
	})
	b.Ready = func() bool {
		if len(s.saved) == 0 || len(s.scheduled) > 0 {
			return false
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		// A failed write of the queue's state unloads the queue, so if it is still loaded, the write succeeded.
		return q.closedErr == nil
	}
	b.Answer = func(ctx context.Context) (wire.Message, error) {
		answer, err := q.finishSettle(ctx, m, &s)
		if q.ownedState.endRequest(); status.CodeOf(err) == status.Unavailable {
			return q.c.Handle(ctx, wire.TypeSettleRequest, m)
		}
		return answer, err
	}
	return b
}
