package queues

import (
	"context"
	"encoding/binary"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// queueInput identifies the jobs that a transaction acknowledges. It is stored in the outbox entry; see txn/FORMAT.md.
type queueInput struct {
	part rq.Part
	// layout and generation identify the incarnation of the queue. After a reset, or once a sharded queue has been
	// recreated, the same log locations are different jobs.
	layout, generation uint64
	places             []keyindex.Place
	// due holds each job's due time, which is part of its key in the store of delayed records. It is 0 for a job that
	// is not in that store.
	due []ident.Timestamp
}

func (in *queueInput) encode() (b []byte) {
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
	in := queueInput{part: rq.Part{Number: int(s.Uvarint()), Of: int(s.Uvarint())}, layout: s.Uvarint(), generation: s.Uvarint()}
	for len(s.Rest) > 0 && !s.Bad {
		in.places = append(in.places, keyindex.Place{Range: ident.RangeID(s.Uvarint()), Offset: ident.Offset(s.Uvarint())})
		in.due = append(in.due, ident.Timestamp(s.Uvarint()))
	}
	if s.Bad || !in.part.Valid() {
		return queueInput{}
	}
	return in
}

// ownInput decodes the jobs of an outbox entry. It returns no jobs if the queue has been reset or recreated since the
// entry was written.
func (q *queue) ownInput(b []byte) queueInput {
	if in := decodeQueueInput(b); in.layout == q.state.LayoutID && in.generation == q.state.Generation {
		return in
	}
	return queueInput{}
}

var errStaleInput = status.New(status.StaleReceipt, "a lease of the transaction has ended, so the transaction had no effect")

// commitJobs runs a transaction that acknowledges jobs.
func (q *queue) commitJobs(ctx context.Context, m *quirev1.CommitRequest) (*quirev1.CommitResponse, error) {
	if err := checkReceipts(&quirev1.SettleRequest{Receipts: m.Receipts}); err != nil {
		return nil, err
	}
	d, err := q.svc.relays.NewDraft(ctx, m, []byte(strings.Join(m.Receipts, " ")))
	if err != nil {
		return nil, err
	}
	leases, badReceipt := q.leasesOf(m.Receipts)
	in := queueInput{part: q.state.Part, layout: q.state.LayoutID, generation: q.state.Generation}
	for _, l := range leases {
		in.places, in.due = append(in.places, l.Place), append(in.due, l.Due)
	}
	if err := d.Seal(q.key, in.encode()); err != nil {
		return nil, err
	}
	repeated, err := q.tx.Commit(ctx, d, func() (bool, error) {
		result, found := q.state.FindTransaction(d.Digest)
		return found, resultError(result)
	}, func() error {
		if badReceipt != nil {
			return badReceipt
		}
		q.used = time.Now()
		return resultError(q.state.Reserve(q.now(), leases))
	})
	if status.CodeOf(err) == status.StaleReceipt {
		q.svc.count(quirev1.SettleRequest_VERDICT_ACK, 0, len(m.Receipts))
	}
	if err != nil {
		return nil, err
	}
	return &quirev1.CommitResponse{Repeated: repeated}, nil
}

// leasesOf decodes the receipts of a transaction, which must all belong to this shard of the queue.
func (q *queue) leasesOf(receipts []string) (leases []rq.Lease, err error) {
	for _, receipt := range receipts {
		l, ok := q.leaseOfReceipt(receipt)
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
			"the leases have ended, and it is no longer known whether an earlier attempt of this transaction acknowledged the jobs")
	}
	return nil
}

func (q *queue) ReserveStored(digest uint64, input []byte, rejected bool) (reserved bool) {
	if rejected {
		// The jobs may since have been claimed for another transaction, and are free otherwise.
		q.state.RefuseReserved(q.now(), digest, nil)
		return false
	}
	in := q.ownInput(input)
	for _, p := range in.places {
		reserved = q.state.ReserveStored(p) || reserved
	}
	q.hideScheduled(&in, true)
	return reserved
}

func (q *queue) Finish(digest uint64, input []byte, reserved, rejected bool) {
	in := q.ownInput(input)
	held := in.places
	if !reserved {
		held = nil
	}
	if rejected {
		q.state.RefuseReserved(q.now(), digest, held)
		q.svc.count(quirev1.SettleRequest_VERDICT_NACK, len(held), 0)
		q.startDeadLettering()
		q.Notify()
		return
	}
	ready, crowded := q.state.Ready(), q.freeSlots() < maxReadAhead
	q.state.CommitReserved(q.now(), digest, held)
	q.hideScheduled(&in, !reserved)
	q.svc.count(quirev1.SettleRequest_VERDICT_ACK, len(held), 0)
	if q.state.Ready() > ready || crowded {
		q.Notify()
	}
	q.refillLagging()
}

// hideScheduled keeps a scan of the store of delayed records from redelivering acknowledged jobs before they are
// deleted from that store. inherited means that an earlier session loaded the jobs, so their values must be assumed to
// be stored under separate keys. The caller must hold q.mu.
func (q *queue) hideScheduled(in *queueInput, inherited bool) {
	for i, p := range in.places {
		if in.due[i] == 0 {
			continue
		}
		if inherited {
			q.overflowed[p] = true
		}
		if !q.state.Has(p) {
			q.leaving[p] = in.due[i]
		}
	}
}

// CleanUp deletes the acknowledged jobs from the store of delayed records. Until then, only the transactions' outbox
// entries keep the jobs from being delivered again.
func (q *queue) CleanUp(ctx context.Context, finished []outbox.Stored) error {
	var keys [][]byte
	for _, e := range finished {
		_, input := txn.SplitInput(e.Entry)
		in := q.ownInput(input)
		for i, p := range in.places {
			if in.due[i] > 0 && !e.Entry.Rejected {
				keys = append(keys, q.dueKey(in.due[i], p))
			}
		}
	}
	return q.deleteScheduled(ctx, keys)
}

// PartOfInput returns the queue shard that has stored an outbox entry with the given input.
func PartOfInput(input []byte) rq.Part { return decodeQueueInput(input).part }
