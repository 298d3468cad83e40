package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Begin is the non-blocking fast path for acks, and for claims of a single prefetched record, of an unsharded queue that
// this broker has loaded. For any other request it returns nil without effect.
func (svc *Service) Begin(to *session.Target, m wire.Message) *wire.PendingResponse {
	q, _ := svc.sessions.Loaded(to).(*queue)
	if q == nil || q.Admit(to.Part, m) != nil || !q.own.BeginRequest() {
		return nil
	}
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		defer q.own.EndRequest()
		return q.beginClaim(m)
	case *quirev1.SettleRequest:
		if m.Verdict == quirev1.SettleRequest_VERDICT_ACK && checkReceipts(m) == nil {
			return q.beginAck(m)
		}
	}
	q.own.EndRequest()
	return nil
}

func (q *queue) beginClaim(m *quirev1.ClaimRequest) *wire.PendingResponse {
	n, lease, err := parseClaim(m)
	trimmed := q.b.TrimFilter(q.topic)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil || n > 1 || q.own.Err() != nil || q.own.Draining() || !q.own.HasLeaderLease() {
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
		done, b.Save = q.own.SaveInline()
		return done
	})
	b.Ready = func() bool {
		if len(s.saved) == 0 || len(s.scheduled) > 0 {
			return false
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		// A failed write of the queue's state unloads the queue, so if it is still loaded, the write succeeded.
		return q.own.Err() == nil
	}
	b.Answer = func(ctx context.Context) (wire.Message, error) {
		answer, err := q.finishSettle(ctx, m, &s)
		if q.own.EndRequest(); status.CodeOf(err) == status.Unavailable {
			return q.svc.cfg.Retry(ctx, wire.TypeSettleRequest, m)
		}
		return answer, err
	}
	return b
}
