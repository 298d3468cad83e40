package leader

import (
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// sequenced holds the producer fields and the per-record sequence numbers of an idempotent batch.
type sequenced struct {
	fields  batch.Producer
	records []producers.Record
	// hasForeignKey is set if a key hashes outside fields.KeyRange, which only the result of Routes.Partition may do.
	hasForeignKey bool
}

var sequencedPool = sync.Pool{New: func() any { return new(sequenced) }}

// sequencedRecordBytes is the memory charged per record of a queued idempotent batch.
const sequencedRecordBytes = 16

// release returns n to the pool. n may be nil.
func (n *sequenced) release() {
	if n != nil {
		sequencedPool.Put(n)
	}
}

// collectSequences adds a hook to the given validation limits that collects each record's sequence number and
// position in the keyspace. In an idempotent batch even records without a key have a position, so the batch's
// key range covers all of its records.
func (a *Append) collectSequences(limits *batch.Limits) error {
	fields, err := batch.ProducerOf(a.Batch)
	if err != nil {
		return err
	}
	if _, marked := batch.KafkaMarkOf(&fields); marked {
		return status.New(status.InvalidArgument, "the key range %v is reserved for the batches of Kafka producers", fields.KeyRange)
	}
	n := sequencedPool.Get().(*sequenced)
	n.fields, n.records, n.hasForeignKey = fields, n.records[:0], false
	limits.Span = nil
	limits.Each = func(v *batch.View) {
		r, foreign := producers.CheckedRecordOf(&n.fields, v)
		n.hasForeignKey = n.hasForeignKey || foreign
		n.records = append(n.records, r)
		a.Span = a.Span.With(r.Position)
		a.noteRecord(v)
	}
	a.sequenced = n
	return nil
}

// NumberOf returns the producer fields for an idempotent write that need not be ordered with the producer's
// other writes. The floor argument is the producer's low watermark: all its writes up to that sequence number
// have completed or been abandoned.
func NumberOf(id [16]byte, session, sequence, floor uint64) *batch.Producer {
	return &batch.Producer{ID: id, Session: session, First: sequence, Floor: floor, Prev: floor, KeyRange: keyspace.Full()}
}

// Rejection is an append error with details that the producer needs in order to retry.
type Rejection struct {
	// Err holds the code and the message.
	Err *status.Error
	// Cuts lists the boundaries between the topic's key ranges, at which the producer must split its batches.
	// It is set if the error code is range_moved.
	Cuts []ident.Position
	// Generation is the current Routes.Generation, if the batch was rejected for naming another.
	Generation uint32
	// Appended, for partial_duplicate, lists the batch's sequence numbers that must not be sent again. They are
	// in the log already, or the producer has declared them completed or abandoned.
	Appended []uint64
}

// AsRejection returns the Rejection in err's chain, or nil.
func AsRejection(err error) *Rejection {
	var r *Rejection
	_ = errors.As(err, &r)
	return r
}

func (r *Rejection) Error() string { return r.Err.Error() }

func (r *Rejection) Unwrap() error { return r.Err }

// moved returns the error for an idempotent batch that spans several ranges. The producer must split it.
func moved(t *catalog.Topic) *Rejection {
	return &Rejection{
		Err:  status.New(status.RangeMoved, "the batch spans several ranges and must be split by the producer"),
		Cuts: Cuts(t),
	}
}

// checkSequences checks an idempotent batch's sequence numbers against the producer state at the given time. It
// returns false if the batch should be appended. Otherwise the batch is a duplicate or is rejected. That
// decision may be based on uncommitted records, so the response waits until everything appended so far is
// committed (I13).
func (r *Leader) checkSequences(a *Append, at ident.Timestamp) (answered bool) {
	v := r.producers.Evaluate(&a.sequenced.fields, a.sequenced.records, at)
	p := pending{a: *a}
	switch {
	case v.Decision == producers.Append, r.ignoresDecision(&v):
		return false
	case v.Decision == producers.Duplicate, r.findDroppedMessages(a, &v, at):
		p.res.Duplicate, p.res.ShortWindow = true, r.shortWindow(a, at)
		p.res.IDs, p.needsQuorum = r.originalIDs(a, v.Results), a.WantIDs
		for i := range v.Results {
			if v.Decision != producers.Duplicate && v.Results[i].Status == producers.NotKnown { // see findDroppedMessages
				p.res.Dropped = append(p.res.Dropped, uint32(i))
			}
			place := &v.Results[i].Place
			p.res.AppendTime = max(p.res.AppendTime, place.AppendTime)
			p.res.Version = keyindex.Version{Epoch: place.Epoch, Offset: place.Offset}
		}
	default:
		p.err = r.rejectionError(a, &v)
	}
	r.completeAfterCommit(p, ruleEarlyAnswer)
	return true
}

// rejectionError returns the client's error for a rejected idempotent batch.
func (r *Leader) rejectionError(a *Append, v *producers.Evaluation) error {
	switch v.Err.Code {
	case status.LimitReached:
		r.cfg.Env.Limit("producers")
	case status.PartialDuplicate:
		refusal := &Rejection{Err: v.Err}
		for i, known := range v.Results {
			if known.Status != producers.NotKnown {
				refusal.Appended = append(refusal.Appended, a.sequenced.records[i].Sequence)
			}
		}
		return refusal
	case status.OutOfOrder:
		// If the batch's key range extends beyond this range, the producer has missed a split, and the record
		// that seems to be missing may be in another range. Report range_moved instead of out_of_order.
		if both, _ := a.sequenced.fields.KeyRange.Intersect(r.cfg.KeyRange); both != a.sequenced.fields.KeyRange {
			return moved(r.cfg.Env.Topic())
		}
	}
	return v.Err
}

// recordSequences updates the producer state with a batch that was appended at offset base.
func (r *Leader) recordSequences(fields *batch.Producer, records []producers.Record, base ident.Offset, at ident.Timestamp) {
	err := r.producers.Accept(fields, records, r.log.Epoch(), base, at)
	if err == nil {
		return
	}
	// The batch has just passed the same checks, so this is a bug. Rebuild the state from the log.
	r.cfg.Env.Fault("failed to update producer state, rebuilding it from the log", err)
	r.reloadState()
}

// CloseProducer removes the state of a producer with a random ID that will send nothing more. It is best
// effort: if the range cannot append now, the producer expires later.
func (r *Leader) CloseProducer(id batch.ProducerID, session uint64) {
	if !r.open || !r.producers.CanClose(id, session) {
		return
	}
	at := r.LogTime()
	if !r.snapshot.written && r.writeSnapshot(at) != nil {
		return
	}
	rec := producers.CloseRecord(id, session)
	if r.appendControl(at, pending{}, &rec) == nil {
		r.producers.Close(id, session)
	}
}

// findDroppedMessages reports whether a batch is a partial duplicate only because its first attempt has dropped records
// with duplicate message IDs, whose sequence numbers are not in the log. It adds the originals' locations to v.Results.
func (r *Leader) findDroppedMessages(a *Append, v *producers.Evaluation, at ident.Timestamp) bool {
	if v.Err == nil || v.Err.Code != status.PartialDuplicate {
		return false
	}
	messages, missing := r.messagesToCheck(a), 0
	for i := range v.Results {
		if v.Results[i].Status == producers.NotKnown {
			missing++
		}
	}
	for i := range messages {
		result := &v.Results[messages[i].Index]
		if original, found := r.producers.Original(&messages[i], at); found && result.Status == producers.NotKnown {
			result.Place = original
			missing--
		}
	}
	return missing == 0
}
