package producers

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// StepKey is the key of the control record with a begin or a marker of a Kafka transaction.
const StepKey = "kafka-txn"

// StepRecord returns the control record of a step.
func StepRecord(step *kafkatxn.PartitionStep) batch.Record {
	return batch.Record{Key: []byte(StepKey), Value: step.Encode()}
}

// EvaluateStep decides whether a step must be logged. One without effect is a Duplicate. Only a begin is ever rejected: with overloaded
// while there are too many aborted spans, and with limit_reached if there are too many open transactions.
func (s *State) EvaluateStep(step *kafkatxn.PartitionStep) Evaluation {
	s.mustBeComplete()
	switch open := s.Txns.Open(); {
	case !s.Txns.Changes(step):
		return Evaluation{Decision: Duplicate}
	case step.Step != kafkatxn.Begin:
	case s.Txns.CountedSpans() >= kafkatxn.MaxSpans:
		return reject(status.Overloaded, "the partition must first remove the records of %d aborted transactions: retry later", s.Txns.CountedSpans())
	case open >= kafkatxn.MaxOpen:
		return reject(status.LimitReached, "the partition has reached the limit of %d open transactions: use fewer producers", kafkatxn.MaxOpen)
	case open >= MinProducers && s.isCrowded() && !s.charge.account.MayAddFixed():
		return reject(status.LimitReached,
			"the partition has %d open transactions, and the broker has no memory for more: use fewer producers, or raise the broker's memory", open)
	}
	return Evaluation{Decision: Append}
}

// AcceptStep records a step that EvaluateStep has approved, and that was logged at an offset. It leaves the sequence numbers of an
// unknown producer unknown.
func (s *State) AcceptStep(step *kafkatxn.PartitionStep, at ident.Offset, now ident.Timestamp) {
	if p := s.live(step.ID, now); p != nil {
		p.last = now
	}
	s.Txns.Apply(step, at, now)
	s.updateCharge()
}

func (s *State) replayStep(value []byte, h *batch.Header) error {
	step, err := kafkatxn.DecodePartitionStep(value)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	case s.pending != nil:
		return fmt.Errorf("%w: a step of a transaction appears in the middle of a producer snapshot, after %d of its parts", ErrLog, s.pending.parts)
	}
	s.loading = nil
	s.AcceptStep(&step, h.Base, h.AppendTime)
	return nil
}

// evaluateInTxn completes v, the evaluation of a batch's sequence numbers. A transactional batch must lie between a begin and its marker,
// and any other must not (X4). A retry is recognized even after the marker.
func (s *State) evaluateInTxn(m *batch.KafkaMark, v Evaluation) Evaluation {
	switch part := s.Txns.Producer(m.ID).Part; {
	case int(m.Epoch) < int(part.Txn.Epoch):
		return reject(status.ProducerFenced, "epoch %d of the producer was fenced by epoch %d", m.Epoch, part.Txn.Epoch)
	case v.Decision == Duplicate, v.Err != nil && v.Err.Code == status.ProducerFenced:
	case !m.Transactional && part.Open:
		return reject(status.ConditionFailed, "the producer has an open transaction in this partition, so its batches must be transactional")
	case !m.Transactional, part.Accepts(int16(m.Epoch), s.Timeline):
	case part.Open && part.Txn.Timeline != s.Timeline:
		return reject(status.ProducerFenced, "the cluster may have lost records of this transaction in a restore: restart the producer")
	default:
		return reject(status.ConditionFailed, "the producer has no open transaction of epoch %d in this partition: add the partition first", m.Epoch)
	}
	return v
}

// lastUse returns the time from which a producer's lifetime runs. It is in use while it has an open transaction, or else a late retry
// could be appended twice.
func (s *State) lastUse(id batch.ProducerID, p *producer, now ident.Timestamp) ident.Timestamp {
	if s.Txns.Open() > 0 && s.Txns.Producer(id).Open {
		return now
	}
	return p.last
}

// ForgetSpans frees the aborted spans whose records are gone.
func (s *State) ForgetSpans(gone func(kafkatxn.Span) bool) {
	s.Txns.ForgetSpans(gone)
	s.updateCharge()
}

// TxnProducers describes the producers that kafkatxn.Partition.IDs lists.
func (s *State) TxnProducers(ended bool) (list []kafkatxn.ProducerStatus) {
	for _, id := range s.Txns.IDs(ended) {
		known := s.Txns.Producer(id)
		d := kafkatxn.ProducerStatus{Producer: known, LastSequence: -1, LastTime: known.Since}
		if p := s.producers[id]; p != nil && p.session == uint64(known.Txn.Epoch) && p.entries[0].top > 0 {
			d.LastSequence, d.LastTime = int32((p.entries[0].top-1)%batch.KafkaSequences), max(p.last, known.Since)
		}
		list = append(list, d)
	}
	return list
}
