package producers

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// A Kafka producer numbers its records separately for each partition, without gaps, and sends no floor. Its state has the
// same form as a native producer's, so snapshots, truncation and expiry need no special case. The session is Kafka's epoch,
// and the only entry has one run for each recent batch. Place.Sum of a run is the number of user records before it in Place.Range.

const (
	// kafkaWindow is the number of recent batches whose retries are always recognized. Kafka's clients have at most five
	// batches in flight, and each becomes at most twelve pieces.
	kafkaWindow = 64
	// kafkaWindowBytes is the encoded size from which older batches are dropped. It is about twice that of kafkaWindow
	// batches, so that the runs are seldom decoded.
	kafkaWindowBytes = 1 << 10
)

// EvaluateKafka is like Evaluate for a batch of count records from a Kafka producer. The Results of a duplicate have one
// element, for the first record. A rejection is producer_fenced for an old epoch, limit_reached for too many producers,
// condition_failed if the batch does not fit the state of the producer's transaction, and otherwise out_of_order. Unlike a native
// retry, one that is too old to be recognized is rejected. The IDs under which brokers
// number batches meet the limit long before those of clients do.
func (s *State) EvaluateKafka(m *batch.KafkaMark, count int, now ident.Timestamp) Evaluation {
	s.mustBeComplete()
	v := s.evaluateKafkaSequence(m, count, now)
	if m.Transactional || s.Txns.Len() > 0 {
		return s.evaluateInTxn(m, v)
	}
	return v
}

func (s *State) evaluateKafkaSequence(m *batch.KafkaMark, count int, now ident.Timestamp) Evaluation {
	if !m.Idempotent() {
		return Evaluation{Decision: Append}
	}
	p := s.live(m.ID, now)
	if err := s.checkSession(p, uint64(m.Epoch), m.Epoch == batch.BrokerEpoch, now); err != nil {
		return Evaluation{Err: err}
	}
	if p == nil || p.session < uint64(m.Epoch) {
		// An unknown producer may start anywhere, because idle producers expire.
		if m.Continues || p != nil && m.Sequence != 0 {
			return reject(status.OutOfOrder, "the records before sequence %d of epoch %d are missing from the log", m.Sequence, m.Epoch)
		}
		return Evaluation{Decision: Append}
	}
	e := &p.entries[0]
	next := uint32(e.top % batch.KafkaSequences)
	if m.Sequence == next {
		return Evaluation{Decision: Append}
	}
	for _, r := range e.runs() {
		if uint32((r.first-1)%batch.KafkaSequences) == m.Sequence && r.count == uint64(count) {
			return Evaluation{Decision: Duplicate, Results: []Result{{Appended, r.place}}}
		}
	}
	return reject(status.OutOfOrder, "expected sequence %d, got %d, which is not a retry of a recent batch", next, m.Sequence)
}

// AcceptKafka records a batch that EvaluateKafka has approved, and that was appended at the given place.
//
// The stored numbers are Kafka's plus one, and keep counting where Kafka's start again. If the batch does not continue them,
// the leader had forgotten the producer, so it starts afresh.
func (s *State) AcceptKafka(m *batch.KafkaMark, count int, at Place) {
	s.mustBeComplete()
	if !m.Idempotent() {
		return
	}
	defer s.updateCharge()
	if first := s.KafkaBase + at.Sum; m.Transactional {
		s.Txns.Write(m.ID, first, first+int64(count), at.Offset)
	}
	at.Range = s.id
	now := at.AppendTime
	p := s.live(m.ID, now)
	if p == nil {
		s.evict(now)
	}
	if p == nil || p.session != uint64(m.Epoch) || len(p.entries) != 1 || p.entries[0].top%batch.KafkaSequences != uint64(m.Sequence) {
		p = &producer{uint64(m.Epoch), p.usedAt(now), []entry{{keyRange: s.keyRange, floor: uint64(m.Sequence), top: uint64(m.Sequence)}}}
		s.put(m.ID, p)
	}
	before, e := p.sequenceBytes(), &p.entries[0]
	e.add([]run{{e.top + 1, uint64(count), at}})
	if len(e.set) > kafkaWindowBytes {
		if runs := e.runs(); len(runs) > kafkaWindow {
			e.raiseFloor(runs[len(runs)-kafkaWindow].first - 1)
		}
	}
	s.sequenceBytes += p.sequenceBytes() - before
	p.last = p.usedAt(now)
}
