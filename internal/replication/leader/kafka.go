package leader

import (
	"cmp"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// A Kafka producer gets one offset for a whole batch, so the pieces of a large batch must be adjacent in the log. They are
// queued and forwarded as one Append, and are separated only when they enter the log, under one hold of the range's lock.

// kafkaPiece is one piece of a Kafka producer's batch. It is immutable once it has been accepted.
type kafkaPiece struct {
	mark    batch.KafkaMark
	batch   []byte
	records int
	// next is the following piece of the same Append, or nil.
	next *kafkaPiece
}

func (p *kafkaPiece) last() *kafkaPiece {
	for p.next != nil {
		p = p.next
	}
	return p
}

// laterBytes returns the size of the pieces after p, which may be nil.
func (p *kafkaPiece) laterBytes() (n int) {
	for ; p != nil && p.next != nil; p = p.next {
		n += len(p.next.batch)
	}
	return n
}

// laterRecords returns the number of records in the pieces after p, which may be nil.
func (p *kafkaPiece) laterRecords() (n int) {
	for ; p != nil && p.next != nil; p = p.next {
		n += p.next.records
	}
	return n
}

// AcceptKafka is like Accept for the pieces of a Kafka producer's batch, each of which has a batch.KafkaMark. The append must
// be given its partition with AssignTo. Its message IDs are ignored, because dropping a record would shift the offsets of the others.
//
// The pieces must come from a broker, which has checked their headers' size and has validated any that is in the Kafka form.
func AcceptKafka(t *catalog.Topic, pieces [][]byte, began quorum.Instant, done func(Result, error)) (Append, error) {
	var first *kafkaPiece
	for _, b := range slices.Backward(pieces) {
		h, err := checkKafkaPiece(t, b)
		if err != nil {
			return Append{Began: began, Done: done}, InvalidBatch(err)
		}
		mark, ok := kafkaMarkOf(&h, b)
		if !ok {
			return Append{Began: began, Done: done}, status.New(status.BatchCorrupt, "a piece of a Kafka batch is not marked as such")
		}
		first = &kafkaPiece{mark, b, int(h.Count), first}
	}
	if first == nil {
		return Append{Began: began, Done: done}, status.New(status.BatchCorrupt, "the batch has no records")
	}
	return Append{Kind: AppendKafka, Batch: first.batch, Records: first.records, Began: began, Done: done, kafka: first}, nil
}

func checkKafkaPiece(t *catalog.Topic, b []byte) (batch.Header, error) {
	if batch.InKafkaForm(b) {
		return batch.Check(b) // decompressing it again would cost as much as the rest of the append
	}
	return batch.Validate(b, batch.Limits{MaxValue: int(t.Settings.MaxValueBytes), LargeHeaders: true, Thinned: true, BrokerTime: true})
}

func kafkaMarkOf(h *batch.Header, b []byte) (batch.KafkaMark, bool) {
	if !h.HasProducer {
		return batch.KafkaMark{}, false
	}
	fields, err := batch.ProducerOf(b)
	mark, ok := batch.KafkaMarkOf(&fields)
	return mark, ok && err == nil
}

// Payload returns the bytes with which the append is forwarded: its batch, followed by any later pieces.
func (a *Append) Payload() []byte {
	later := a.kafka.laterBytes()
	if later == 0 {
		return a.Batch
	}
	b := append(make([]byte, 0, len(a.Batch)+later), a.Batch...)
	for p := a.kafka.next; p != nil; p = p.next {
		b = append(b, p.batch...)
	}
	return b
}

// kafkaPieces splits the Payload of an AppendKafka, and returns nil for any other payload. Malformed bytes end up in the last
// piece, which then fails its validation.
func kafkaPieces(b []byte) (pieces [][]byte) {
	h, err := batch.ParseHeader(b)
	if _, ok := kafkaMarkOf(&h, b); err != nil || !ok {
		return nil
	}
	for ; err == nil && int(h.Size) < len(b); h, err = batch.ParseHeader(b) {
		pieces, b = append(pieces, b[:h.Size:h.Size]), b[h.Size:]
	}
	return append(pieces, b)
}

// tryKafka is tryAppend for an AppendKafka. If the log stops accepting appends between two pieces, it returns false and leaves
// the remaining pieces in a.
func tryKafka(r *Leader, a *Append, at ident.Timestamp) bool {
	rest := a.kafka.next
	if rest == nil {
		return tryKafkaPiece(r, a, at)
	}
	if r.log.Overloaded(a.AppendedBytes() - len(a.kafka.last().batch)) {
		return r.handleAppendError(a, quorum.ErrOverloaded) // rather than only the later pieces
	}
	both := &kafkaCompletion{records: int64(a.Records), done: a.Done}
	head, piece := *a, *a.kafka
	piece.next = nil
	head.kafka, head.Done = &piece, both.part(0)
	if !tryKafkaPiece(r, &head, at) {
		return false
	}
	a.kafka, a.Batch, a.Records, a.Done = rest, rest.batch, rest.records, both.part(1)
	return r.open && r.tryAppend(a)
}

func tryKafkaPiece(r *Leader, a *Append, at ident.Timestamp) bool {
	r.updatePolicy()
	if a.kafka.mark.Transactional {
		r.producers.KafkaBase, r.producers.Timeline = kafkaOffset(r.cfg.Env.Topic(), r.cfg.Range, 0), r.cfg.Env.Timeline()
	}
	// A segment that was opened before the topic was partitioned may still acknowledge early.
	p := pending{a: *a, needsQuorum: true}
	if v := r.producers.EvaluateKafka(&a.kafka.mark, a.Records, at); v.Decision != producers.Append {
		if v.Decision == producers.Duplicate {
			original := &v.Results[0].Place
			p.res = Result{Duplicate: true, AppendTime: original.AppendTime, KafkaOffset: kafkaOffset(r.cfg.Env.Topic(), original.Range, original.Sum)}
		} else if p.err = v.Err; v.Err.Code == status.LimitReached && a.kafka.mark.Epoch == batch.BrokerEpoch {
			r.cfg.Env.Limit("kafka_numbering") // the producer is only slower without it
		} else if v.Err.Code == status.LimitReached {
			r.cfg.Env.Limit("producers")
		} else {
			// Kafka's producers take this for a loss of data or of their transaction, so it must not come from a deposed leader.
			err := r.completeRead(p, false, at)
			return err == nil || r.handleAppendError(a, err)
		}
		r.completeAfterCommit(p, ruleEarlyAnswer)
		return true
	}
	open, _, _ := r.log.Committed()
	users := int64(open.UserBefore + r.log.Tail().Users)
	p.at, p.res.KafkaOffset = at, kafkaOffset(r.cfg.Env.Topic(), r.cfg.Range, users)
	if offset, placed := batch.PlacedAt(a.Batch); placed {
		if ready, err := r.skipTo(offset, &p); !ready {
			return err == nil || r.handleAppendError(a, err)
		}
	}
	if a.kafka.mark.WantsTime {
		batch.SetTime(a.Batch, at)
	}
	base, err := r.appendToLog(a.Batch, a.Records, at, p)
	if err != nil {
		return r.handleAppendError(a, err)
	}
	r.producers.AcceptKafka(&a.kafka.mark, a.Records, producers.Place{Epoch: r.log.Epoch(), Offset: base, AppendTime: at, Sum: users})
	r.afterAppend(a, at)
	return true
}

// kafkaCompletion completes a Kafka batch once its first piece and the rest have both completed.
type kafkaCompletion struct {
	records int64 // in the first piece
	done    func(Result, error)

	mu       sync.Mutex
	finished int
	results  [2]Result
	errs     [2]error
}

func (c *kafkaCompletion) part(i int) func(Result, error) {
	return func(res Result, err error) {
		c.mu.Lock()
		c.results[i], c.errs[i] = res, err
		c.finished++
		last := c.finished == len(c.results)
		c.mu.Unlock()
		if last {
			c.done(c.outcome())
		}
	}
}

func (c *kafkaCompletion) outcome() (Result, error) {
	head, rest := c.results[0], c.results[1]
	if err := cmp.Or(c.errs[0], c.errs[1]); err != nil {
		// These rejections keep their code, because a retry would be rejected again.
		isFinal := slices.Contains([]status.Code{status.OutOfOrder, status.ProducerFenced, status.ConditionFailed}, status.CodeOf(err))
		if (c.errs[0] == nil || c.errs[1] == nil) && !isFinal {
			err = UnknownOutcome("part of the batch was appended and another part was rejected", err)
		}
		return Result{}, err
	}
	if rest.KafkaOffset != head.KafkaOffset+c.records {
		head.KafkaOffset = -1
	}
	head.Duplicate = head.Duplicate && rest.Duplicate
	return head, nil
}
