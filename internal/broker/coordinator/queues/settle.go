package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// CheckVerdict rejects a verdict that the coordinator of the queue may be too old to know.
func CheckVerdict(v quirev1.SettleRequest_Verdict, level feature.Level) error {
	if v == quirev1.SettleRequest_VERDICT_RELEASE && !level.Has(feature.Release) {
		return status.New(status.NotSupported, "releasing a job requires feature level %d, but the cluster has level %d: "+
			"nack the job, or finish the upgrade", feature.Release.Level(), level)
	}
	return nil
}

// settle acks, nacks, rejects, releases or extends leases. Except for an extension, it responds only once the change is
// durable (Q3).
func (q *queue) settle(ctx context.Context, m *quirev1.SettleRequest) (*quirev1.SettleResponse, error) {
	if err := checkReceipts(m); err != nil {
		return nil, err
	}
	verdict, err := q.settleFunc(m)
	if err != nil {
		return nil, err
	}
	s := q.applySettle(m, verdict, q.own.Save)
	return q.finishSettle(ctx, m, &s)
}

// pendingSettle is a request to ack, nack, reject or extend leases that has been applied in memory but not yet
// answered.
type pendingSettle struct {
	refused []uint32
	unknown int
	// scheduled lists the keys to delete from the store of delayed records, one for each delayed record that
	// this request acknowledged. saved receives the result of writing the queue's updated state to disk. It is
	// nil if the request needs no such write.
	scheduled [][]byte
	saved     <-chan error
}

// applySettle applies the ack, nack, reject or extension to each receipt in m. It calls the save callback if
// the state must be written.
func (q *queue) applySettle(m *quirev1.SettleRequest, verdict func(time.Duration, rq.Lease) rq.AckResult, save func() <-chan error) (s pendingSettle) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, ready, crowded := q.now(), q.state.Ready(), q.freeSlots() < maxReadAhead
	for i, receipt := range m.Receipts {
		l, ok := q.leaseOfReceipt(receipt)
		answer := rq.AckIgnored
		if ok {
			answer = verdict(now, l)
		}
		if answer == rq.AckUnknown {
			s.unknown++
			continue
		}
		if answer == rq.AckIgnored {
			s.refused = append(s.refused, uint32(i))
			continue
		}
		if m.Verdict != quirev1.SettleRequest_VERDICT_ACK {
			// Only an ack deletes a stored delayed record here. A rejected one is deleted after its dead letter
			// is written.
			continue
		}
		// Delete the stored copy of a delayed record even for a repeated ack, in case the first attempt failed
		// to.
		if l.Due > 0 {
			q.leaving[l.Place] = l.Due
			// If an earlier coordinator granted the lease, the value may be stored under a separate key, so
			// delete that too.
			q.overflowed[l.Place] = q.overflowed[l.Place] || l.Since == 0
			s.scheduled = append(s.scheduled, q.dueKey(l.Due, l.Place))
		}
	}
	q.used = time.Now()
	taken := len(m.Receipts) - len(s.refused) - s.unknown
	q.svc.count(m.Verdict, taken, len(m.Receipts)-taken)
	if m.Verdict != quirev1.SettleRequest_VERDICT_EXTEND {
		q.startDeadLettering()
	}
	if m.Verdict == quirev1.SettleRequest_VERDICT_NACK || q.state.Ready() > ready || crowded {
		q.Notify() // nacked records, or records that the queue had no space for, may now be claimable
	}
	if m.Verdict != quirev1.SettleRequest_VERDICT_EXTEND && taken > 0 {
		s.saved = save()
	}
	return s
}

// finishSettle waits until the effect of an ack, nack, reject or extend request is safe to report, and builds
// the response.
func (q *queue) finishSettle(ctx context.Context, m *quirev1.SettleRequest, s *pendingSettle) (_ *quirev1.SettleResponse, err error) {
	if s.saved == nil {
		err = q.own.ConfirmOwnership(ctx)
	} else {
		err = q.awaitSettled(ctx, s.saved, s.scheduled)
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

func checkReceipts(m *quirev1.SettleRequest) error {
	if len(m.Receipts) == 0 || len(m.Receipts) > maxClaim {
		return status.New(status.InvalidArgument, "number of receipts must be between 1 and %d, got %d", maxClaim, len(m.Receipts))
	}
	return nil
}

// awaitSettled waits for the queue's state to be saved, and then deletes the acknowledged records from the
// store of delayed records.
func (q *queue) awaitSettled(ctx context.Context, saved <-chan error, scheduled [][]byte) error {
	err := q.own.AwaitSave(ctx, saved)
	if err != nil || len(scheduled) == 0 {
		return err
	}
	// Delete the acknowledged records from the store of delayed records before responding. Otherwise the next
	// coordinator would deliver them again.
	if err = q.deleteScheduled(ctx, scheduled); err == nil {
		err = q.own.ConfirmOwnership(ctx)
	}
	if err != nil {
		return status.New(status.Unknown, "outcome of the acknowledgement is unknown: %w", err)
	}
	return nil
}

// settleFunc returns the function that applies m's operation to one lease.
func (q *queue) settleFunc(m *quirev1.SettleRequest) (func(time.Duration, rq.Lease) rq.AckResult, error) {
	reason := rq.SanitizeReason(m.Reason)
	switch m.Verdict {
	case quirev1.SettleRequest_VERDICT_ACK:
		return q.ack, nil
	case quirev1.SettleRequest_VERDICT_NACK:
		delay := time.Duration(min(m.DelayMs, 1<<40)) * time.Millisecond
		return func(now time.Duration, l rq.Lease) rq.AckResult { return q.state.Nack(now, l, delay, reason) }, nil
	case quirev1.SettleRequest_VERDICT_REJECT:
		return func(now time.Duration, l rq.Lease) rq.AckResult { return q.state.Reject(now, l, reason) }, nil
	case quirev1.SettleRequest_VERDICT_RELEASE:
		return func(now time.Duration, l rq.Lease) rq.AckResult { return q.state.Release(now, l) }, nil
	case quirev1.SettleRequest_VERDICT_EXTEND:
		lease, err := leaseDuration(m.LeaseMs)
		return func(now time.Duration, l rq.Lease) rq.AckResult {
			if q.state.Extend(now, l, lease) {
				return rq.AckApplied
			}
			return rq.AckIgnored
		}, err
	}
	return nil, status.New(status.InvalidArgument, "the request must specify ack, nack, reject, release or extend")
}

func (q *queue) ack(now time.Duration, l rq.Lease) rq.AckResult { return q.state.Ack(now, l) }
