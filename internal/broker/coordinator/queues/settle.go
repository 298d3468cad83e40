package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// maxSnooze is below the delay at which delayOf saturates.
const maxSnooze = 30 * 365 * 24 * time.Hour

// settler acks, nacks, rejects, releases, snoozes and extends leases. Except for an extension, it responds only once the change is
// durable (Q3).
type settler struct {
	q    *instance
	dead *deadLetters
}

func checkReceipts(m *quirev1.SettleRequest) error {
	if len(m.Receipts) == 0 || len(m.Receipts) > maxClaim {
		return status.New(status.InvalidArgument, "number of receipts must be between 1 and %d, got %d", maxClaim, len(m.Receipts))
	}
	return nil
}

// verdict is what a request does to each of its leases.
type verdict struct {
	kind   quirev1.SettleRequest_Verdict
	reason string
	// delay is for a nack or snooze, and lease for an extension.
	delay rq.Delay
	lease time.Duration
}

// parseSettle validates m.
func parseSettle(m *quirev1.SettleRequest) (v verdict, err error) {
	if err := checkReceipts(m); err != nil {
		return v, err
	}
	return parseVerdict(m)
}

// parseVerdict validates m, except for its receipts.
func parseVerdict(m *quirev1.SettleRequest) (v verdict, err error) {
	switch v.kind = m.Verdict; v.kind {
	case quirev1.SettleRequest_VERDICT_ACK, quirev1.SettleRequest_VERDICT_RELEASE:
	case quirev1.SettleRequest_VERDICT_NACK:
		v.reason, v.delay = rq.SanitizeReason(m.Reason), delayOf(m)
	case quirev1.SettleRequest_VERDICT_SNOOZE:
		if v.delay = delayOf(m); v.delay.Named == 0 {
			err = status.New(status.InvalidArgument, "a snooze requires a positive delay")
		} else if v.delay.Named > maxSnooze {
			err = status.New(status.InvalidArgument, "a snooze must be at most %dh (30 years): use a shorter delay", maxSnooze/time.Hour)
		}
	case quirev1.SettleRequest_VERDICT_REJECT:
		v.reason = rq.SanitizeReason(m.Reason)
	case quirev1.SettleRequest_VERDICT_EXTEND:
		v.lease, err = leaseDuration(m.LeaseMs)
	default:
		err = status.New(status.InvalidArgument, "the request must specify ack, nack, reject, release, snooze or extend")
	}
	return v, err
}

func delayOf(m *quirev1.SettleRequest) rq.Delay {
	return rq.Delay{
		Named:   time.Duration(min(m.DelayMs, 1<<40)) * time.Millisecond,
		Default: time.Duration(min(m.DefaultDelayMs, 1<<40)) * time.Millisecond,
	}
}

func (v *verdict) applyTo(s *rq.State, now time.Duration, l rq.Lease) rq.AckResult {
	switch v.kind {
	case quirev1.SettleRequest_VERDICT_ACK:
		return s.Ack(now, l)
	case quirev1.SettleRequest_VERDICT_NACK:
		return s.Nack(now, l, v.delay, v.reason)
	case quirev1.SettleRequest_VERDICT_REJECT:
		return s.Reject(now, l, v.reason)
	case quirev1.SettleRequest_VERDICT_RELEASE:
		return s.Release(now, l)
	case quirev1.SettleRequest_VERDICT_SNOOZE:
		return s.Snooze(now, l, v.delay.Named)
	case quirev1.SettleRequest_VERDICT_EXTEND:
		if s.Extend(now, l, v.lease) {
			return rq.AckApplied
		}
	}
	return rq.AckIgnored
}

func (st *settler) serve(ctx context.Context, m *quirev1.SettleRequest) (*quirev1.SettleResponse, error) {
	v, err := parseSettle(m)
	if err != nil {
		return nil, err
	}
	s := st.apply(&v, m.Receipts, st.q.own.Save)
	return st.finish(ctx, m, &s)
}

// begin is like serve for an ack, but leaves the write and the wait to the caller. It returns nil for any other request.
// Otherwise the response's Answer function ends the session's request.
func (st *settler) begin(m *quirev1.SettleRequest) *wire.PendingResponse {
	q := st.q
	v, err := parseSettle(m)
	if err != nil || v.kind != quirev1.SettleRequest_VERDICT_ACK {
		return nil
	}
	b := &wire.PendingResponse{}
	s := st.apply(&v, m.Receipts, func() (done <-chan error) {
		done, b.Save = q.own.SaveInline()
		return done
	})
	b.Ready = func() bool {
		if len(s.saved) == 0 {
			return false
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		// A failed write of the queue's state unloads the queue, so if it is still loaded, the write succeeded.
		return q.own.Err() == nil
	}
	b.Answer = func(ctx context.Context) (wire.Message, error) {
		answer, err := st.finish(ctx, m, &s)
		if st.q.own.EndRequest(); status.CodeOf(err) == status.Unavailable {
			return st.q.svc.cfg.Retry(ctx, wire.TypeSettleRequest, m)
		}
		return answer, err
	}
	return b
}

// pendingSettle is a request to ack, nack, reject or extend leases that has been applied in memory but not yet
// answered.
type pendingSettle struct {
	refused []uint32
	unknown int
	// saved receives the result of writing the queue's state. It is nil if the request needs no write.
	saved <-chan error
}

// apply applies v to each receipt in memory. It calls save if the state must be written.
func (st *settler) apply(v *verdict, receipts []string, save func() <-chan error) (s pendingSettle) {
	q := st.q
	q.mu.Lock()
	defer q.mu.Unlock()
	now, before := q.now(), q.dispatcher.Mark()
	for i, receipt := range receipts {
		l, ok := q.receipts.decode(receipt)
		result := rq.AckIgnored
		if ok {
			result = v.applyTo(q.state, now, l)
		}
		switch {
		case result == rq.AckUnknown:
			s.unknown++
		case result == rq.AckIgnored:
			s.refused = append(s.refused, uint32(i))
		}
	}
	q.used = time.Now()
	taken := len(receipts) - len(s.refused) - s.unknown
	q.svc.count(v.kind, taken, len(receipts)-taken)
	if v.kind == quirev1.SettleRequest_VERDICT_EXTEND {
		if q.own.IsLast() {
			s.saved = save() // fails if the handover has already encoded the leases, so that the next coordinator extends them
		}
		q.wakeIfUnblocked(before)
		return s
	}
	if st.dead.submit(); v.kind == quirev1.SettleRequest_VERDICT_NACK || v.kind == quirev1.SettleRequest_VERDICT_SNOOZE {
		q.notify() // waiting claims must learn when the delay ends
	} else {
		q.wakeIfUnblocked(before)
	}
	if taken > 0 {
		s.saved = save()
	}
	return s
}

// finish waits until the effect of an ack, nack, reject or extend request is safe to report, and builds
// the response.
func (st *settler) finish(ctx context.Context, m *quirev1.SettleRequest, s *pendingSettle) (_ *quirev1.SettleResponse, err error) {
	if s.saved == nil {
		err = st.q.own.ConfirmOwnership(ctx)
	} else {
		err = st.q.own.AwaitSave(ctx, s.saved)
	}
	if err == nil && s.unknown > 0 {
		err = status.NewPermanent(status.Unknown,
			"%d of %d receipts belong to leases that ended with a broker restart or failover; their records may already be acknowledged",
			s.unknown, len(m.Receipts))
	}
	if err != nil {
		return nil, err
	}
	return &quirev1.SettleResponse{Refused: s.refused}, nil
}
