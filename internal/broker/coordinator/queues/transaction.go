package queues

import (
	"cmp"
	"context"
	"encoding/binary"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// transactions acknowledges, nacks, rejects or snoozes jobs together with other writes. It reserves a transaction's jobs, and finishes
// them when pending reports the outcome.
type transactions struct {
	q       *instance
	reader  *logReader
	dead    *deadLetters
	pending *txn.Pending
}

var errStaleInput = status.New(status.StaleReceipt, "a lease of the transaction has ended, so the transaction had no effect")

var errFailureWithoutEffects = status.New(status.ConditionFailed,
	"the condition of the transaction did not hold, so its jobs were nacked, rejected or snoozed without the effects")

// CheckCommit returns an error if the failure of m is invalid, or the cluster cannot commit it.
func (svc *Service) CheckCommit(m *quirev1.CommitRequest) error {
	if m.Failure == nil {
		return nil
	}
	if _, err := parseFailure(m.Failure); err != nil {
		return err
	}
	return svc.requireFailureCommits()
}

// parseFailure validates the verdict of a transaction that does not acknowledge its jobs.
func parseFailure(m *quirev1.SettleRequest) (verdict, error) {
	switch m.Verdict {
	case quirev1.SettleRequest_VERDICT_NACK, quirev1.SettleRequest_VERDICT_REJECT, quirev1.SettleRequest_VERDICT_SNOOZE:
		return parseVerdict(m)
	}
	return verdict{}, status.New(status.InvalidArgument, "the failure of a transaction must be a nack, reject or snooze")
}

// encodeFailure returns the stored form of a failure, or nil if m is nil.
func encodeFailure(m *quirev1.SettleRequest) ([]byte, error) {
	if m == nil {
		return nil, nil
	}
	v, err := parseFailure(m)
	if err != nil {
		return nil, err
	}
	return (&quirev1.SettleRequest{Verdict: m.Verdict, DelayMs: m.DelayMs, DefaultDelayMs: m.DefaultDelayMs, Reason: v.reason}).MarshalVT()
}

// commit runs a transaction that ends the leases of jobs.
func (t *transactions) commit(ctx context.Context, m *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	q := t.q
	if err := checkReceipts(&quirev1.SettleRequest{Receipts: m.Receipts}); err != nil {
		return nil, err
	}
	failure, err := encodeFailure(m.Failure)
	if err != nil {
		return nil, err
	}
	identity := []byte(strings.Join(m.Receipts, " "))
	if failure != nil {
		identity = append(append(identity, 0), failure...)
	}
	d, err := q.svc.relays.NewDraft(ctx, m, identity)
	if err != nil {
		return nil, err
	}
	leases, badReceipt := t.leasesOf(m.Receipts)
	in := queueInput{part: q.state.Part, layout: q.state.LayoutID, generation: q.state.Generation, failure: failure}
	for _, l := range leases {
		in.places, in.due = append(in.places, l.Place), append(in.due, l.Due)
	}
	if err := d.Seal(q.key, in.encode()); err != nil {
		return nil, err
	}
	repeated, err := t.pending.Commit(ctx, d, func() (bool, error) {
		result, found := q.state.FindTransaction(d.Digest)
		return found, resultError(result)
	}, func() error {
		if badReceipt != nil {
			return badReceipt
		}
		q.used = time.Now()
		defer q.wakeIfUnblocked(q.dispatcher.Mark())
		if failure != nil {
			return resultError(q.state.ReserveFailure(q.now(), d.Digest, leases))
		}
		return resultError(q.state.Reserve(q.now(), leases))
	})
	switch code := status.CodeOf(err); {
	case err == nil:
		return &quirev1.CommitResponse{Repeated: repeated}, nil
	case code == status.StaleReceipt:
		q.svc.count(cmp.Or(m.Failure.GetVerdict(), quirev1.SettleRequest_VERDICT_ACK), 0, len(m.Receipts))
	case code == status.ConditionFailed && failure != nil:
		err = errFailureWithoutEffects
	}
	return nil, err
}

// leasesOf decodes the receipts of a transaction, which must all belong to this shard of the queue.
func (t *transactions) leasesOf(receipts []string) (leases []rq.Lease, err error) {
	q := t.q
	for _, receipt := range receipts {
		l, ok := q.receipts.decode(receipt)
		if _, wellFormed := parseReceipt(receipt); !ok && wellFormed && q.state.Generation > 0 {
			return nil, status.NewPermanent(status.Unknown, "the receipt is from before a purge or reset of the queue, or from "+
				"another queue: this request had no effect, but the result of an earlier attempt is no longer known")
		}
		if !ok {
			return nil, errStaleInput
		}
		if l.Slot.Part(q.state.Of) != q.state.Number {
			return nil, status.New(status.NotAtomic,
				"the receipts belong to different shards of queue %q: commit the jobs of one claim, or one job at a time", q.name)
		}
		leases = append(leases, l)
	}
	return leases, nil
}

func resultError(r rq.TxResult) error {
	switch r {
	case rq.TxRefused:
		return txn.ErrConditionFailed
	case rq.TxStale:
		return errStaleInput
	case rq.TxUnknown:
		return status.NewPermanent(status.Unknown,
			"the leases have ended, and it is no longer known whether an earlier attempt of this transaction committed")
	}
	return nil
}

// ownInput decodes the jobs of an outbox entry. It returns no jobs if the queue has been reset or recreated since the
// entry was written.
func (t *transactions) ownInput(b []byte) queueInput {
	if in := decodeQueueInput(b); in.layout == t.q.state.LayoutID && in.generation == t.q.state.Generation {
		return in
	}
	return queueInput{}
}

// ReserveStored reserves the jobs of a transaction that an earlier coordinator has stored. The caller must hold q.mu.
func (t *transactions) ReserveStored(digest uint64, input []byte, rejected bool) (reserved bool) {
	q, in := t.q, t.ownInput(input)
	if in.failure != nil {
		for _, p := range in.places {
			reserved = q.state.ReserveStoredFailure(digest, p) || reserved
		}
		return reserved
	}
	if rejected {
		// The jobs may since have been claimed for another transaction, and are free otherwise.
		q.state.RefuseReserved(q.now(), digest, nil)
		return false
	}
	for i, p := range in.places {
		reserved = q.state.ReserveStored(p) || reserved
		if in.due[i] > 0 && q.state.Due(p) != in.due[i] {
			// An older release deletes the job's key after it has stored the ack, and may not have got that far.
			q.state.Schedule.Supersede(rq.KeyedCopy{Place: p, Due: in.due[i]})
		}
	}
	return reserved
}

// Finish acknowledges or requeues the jobs of a transaction whose outcome is known. The caller must hold q.mu.
func (t *transactions) Finish(digest uint64, input []byte, reserved, rejected bool) {
	q := t.q
	in := t.ownInput(input)
	held := in.places
	if !reserved {
		held = nil
	}
	if in.failure != nil {
		t.finishFailure(digest, in.verdict(), held, rejected)
		return
	}
	if rejected {
		q.state.RefuseReserved(q.now(), digest, held)
		q.svc.count(quirev1.SettleRequest_VERDICT_NACK, len(held), 0)
		t.dead.submit()
		q.notify()
		return
	}
	before := q.dispatcher.Mark()
	q.state.CommitReserved(q.now(), digest, held)
	q.svc.count(quirev1.SettleRequest_VERDICT_ACK, len(held), 0)
	q.wakeIfUnblocked(before)
	t.reader.refillLagging()
}

// finishFailure nacks, rejects or snoozes the jobs of a transaction, whether or not its effects were applied. The caller must
// hold q.mu.
func (t *transactions) finishFailure(digest uint64, v verdict, held []keyindex.Place, rejected bool) {
	q, now := t.q, t.q.now()
	leases := q.state.FinishFailure(now, digest, held, rejected)
	for _, l := range leases {
		v.applyTo(q.state, now, l)
	}
	q.svc.count(v.kind, len(leases), 0)
	t.dead.submit()
	q.notify()
}

// failureMarker starts a queueInput that has a failure. It is not the number of any shard.
const failureMarker = 0x7f

// queueInput identifies the jobs of a transaction. It is stored in the outbox entry; see internal/broker/coordinator/txn/FORMAT.md.
type queueInput struct {
	part rq.Part
	// layout and generation identify the incarnation of the queue. After a reset, or once a sharded queue has been
	// recreated, the same log locations are different jobs.
	layout, generation uint64
	places             []keyindex.Place
	// due holds each job's rq.Lease.Due.
	due []ident.Timestamp
	// failure is the result of encodeFailure. It is nil if the jobs are acknowledged.
	failure []byte
}

// verdict decodes in.failure. Its kind is unspecified if that is malformed.
func (in *queueInput) verdict() verdict {
	var m quirev1.SettleRequest
	if m.UnmarshalVT(in.failure) == nil {
		if v, err := parseFailure(&m); err == nil {
			return v
		}
	}
	return verdict{}
}

func (in *queueInput) encode() (b []byte) {
	if in.failure != nil {
		b = append(binary.AppendUvarint(append(b, failureMarker), uint64(len(in.failure))), in.failure...)
	}
	for _, n := range []uint64{uint64(in.part.Number), uint64(in.part.Of), in.layout, in.generation} {
		b = binary.AppendUvarint(b, n)
	}
	for i, p := range in.places {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.Range)), uint64(p.Offset))
		b = binary.AppendUvarint(b, uint64(in.due[i]))
	}
	return b
}

// decodeQueueInput returns the zero value, which names no job, if b is malformed.
func decodeQueueInput(b []byte) queueInput {
	s := varint.Scanner{Rest: b}
	var in queueInput
	if len(b) > 0 && b[0] == failureMarker {
		s.Take(1)
		if in.failure = s.Take(s.Uvarint()); in.verdict().kind == quirev1.SettleRequest_VERDICT_UNSPECIFIED {
			return queueInput{}
		}
	}
	in.part, in.layout, in.generation = rq.Part{Number: int(s.Uvarint()), Of: int(s.Uvarint())}, s.Uvarint(), s.Uvarint()
	for len(s.Rest) > 0 && !s.Bad {
		in.places = append(in.places, keyindex.Place{Range: ident.RangeID(s.Uvarint()), Offset: ident.Offset(s.Uvarint())})
		in.due = append(in.due, ident.Timestamp(s.Uvarint()))
	}
	if s.Bad || !in.part.Valid() {
		return queueInput{}
	}
	return in
}

// PartOfInput returns the queue shard that has stored an outbox entry with the given input.
func PartOfInput(input []byte) rq.Part { return decodeQueueInput(input).part }
