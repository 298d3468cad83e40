package leader

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/internal/testing/testscale"
)

func newTxnRange(t *testing.T) *ruleRange {
	r := newRuleRange(t, catalog.Log, ruleNone)
	r.topic.entry.KafkaTxns = true
	return r
}

func txnProducer(n int) batch.ProducerID { return producers.RandomID([16]byte{1: byte(n)}) }

func stepOf(producer int, epoch int16, number uint64, s kafkatxn.Step) Append {
	txn := kafkatxn.Txn{Name: kafkatxn.Name{ID: "job"}, Producer: int64(producer), Epoch: epoch, Number: number}
	return TxnStep(kafkatxn.PartitionStep{ID: txnProducer(producer), Txn: txn, Step: s}, 0, nil)
}

// kafkaWrite returns an append with one record.
func (r *ruleRange) kafkaWrite(m batch.KafkaMark) Append {
	b := batch.NewBuilder(batch.Options{Producer: new(m.Producer())})
	r.topic.must(b.Add(&batch.Record{Sequence: 1}))
	a, err := AcceptKafka(r.topic.entry, [][]byte{b.Finish()}, 0, nil)
	r.topic.must(err)
	return a
}

func (r *ruleRange) txnWrite(producer int, epoch uint16, sequence uint32) Append {
	return r.kafkaWrite(batch.KafkaMark{ID: txnProducer(producer), Epoch: epoch, Sequence: sequence, Transactional: true})
}

// expect submits and commits appends that must all have one outcome.
func (r *ruleRange) expect(outcome string, list ...Append) {
	r.topic.t.Helper()
	for _, a := range list {
		reply := r.submit(a)
		r.commit()
		r.topic.must(reply.want(outcome))
	}
}

func (r *ruleRange) view() *kafkatxn.View {
	v, _, ok := r.Txns().View()
	if !ok {
		r.topic.t.Fatal("the leader has no view")
	}
	return &v
}

func (r *ruleRange) pass(d time.Duration) { r.env.wallTime = r.env.wallTime.Add(d) }

func TestTransactionalBatchNeedsItsTransaction(t *testing.T) {
	r := newTxnRange(t)
	r.expect("condition_failed", r.txnWrite(1, 0, 0), r.kafkaWrite(batch.KafkaMark{Transactional: true}))
	r.expect("appended", stepOf(1, 0, 1, kafkatxn.Begin), r.txnWrite(1, 0, 7))
	r.expect("condition_failed", r.txnWrite(2, 0, 0), r.txnWrite(1, 1, 0), r.kafkaWrite(batch.KafkaMark{ID: txnProducer(1), Sequence: 8}))
	r.expect("out_of_order", r.txnWrite(1, 0, 9))
	r.expect("appended", stepOf(1, 0, 1, kafkatxn.Commit), stepOf(1, 0, 1, kafkatxn.Begin))
	r.expect("duplicate", r.txnWrite(1, 0, 7))
	r.expect("condition_failed", r.txnWrite(1, 0, 8))
	r.expect("appended", stepOf(1, 0, 2, kafkatxn.Begin), stepOf(1, 1, 2, kafkatxn.Abort))
	r.expect("producer_fenced", r.txnWrite(1, 0, 8))
	r.expect("appended", stepOf(1, 1, 3, kafkatxn.Begin))
	r.env.timeline++
	r.expect("producer_fenced", r.txnWrite(1, 1, 0))
	r.expect("invalid_argument", stepOf(1, 1, 3, 9), stepOf(1, -1, 3, kafkatxn.Abort))
	if v := r.view(); v.End != 1 || v.Stable != 1 || v.Spans.Len() != 0 {
		t.Errorf("got %+v, want one committed record", v)
	}
}

func TestLeaderWithoutLeaseConfirmsMissingTransaction(t *testing.T) {
	r := newTxnRange(t)
	r.env.noLease = true
	reply := r.submit(r.txnWrite(1, 0, 0))
	r.topic.must(reply.want("pending"))
	r.commit()
	r.topic.must(reply.want("condition_failed"))
}

func TestMarkerShowsOnlyOnceCommitted(t *testing.T) {
	r := newTxnRange(t)
	r.expect("appended", stepOf(1, 0, 1, kafkatxn.Begin), r.txnWrite(1, 0, 0))
	r.submit(stepOf(1, 0, 1, kafkatxn.Commit))
	r.topic.must(r.submit(stepOf(1, 0, 1, kafkatxn.Commit)).want("pending"))
	before := r.view().Stable
	if r.commit(); before != 0 || r.view().Stable != 1 {
		t.Errorf("the stable offset went from %d to %d, want from 0 to 1", before, r.view().Stable)
	}
}

func TestStepsObeyGateAndReadOnlyMode(t *testing.T) {
	r, gate := newTxnRange(t), &fakeGate{closed: true}
	r.cfg.Gate = gate
	reply := r.submit(stepOf(1, 0, 1, kafkatxn.Commit))
	r.commit()
	r.topic.must(reply.want("pending"))
	gate.closed = false
	r.OnGateOpen()
	r.commit()
	r.topic.must(reply.want("appended"))
	if gate.readOnly = true; !errors.Is(r.Append(stepOf(1, 0, 2, kafkatxn.Abort)), catalog.ErrReadOnly) {
		t.Error("a read-only cluster accepted a marker")
	}
}

func TestProducerOutlivesItsLifetimeOnlyInTransaction(t *testing.T) {
	r := newTxnRange(t)
	r.expect("appended", stepOf(1, 0, 1, kafkatxn.Begin), r.txnWrite(1, 0, 0))
	r.pass(2 * producers.RandomLifetime)
	r.DropIdleProducers()
	r.openSegment()
	r = r.failOver()
	r.expect("duplicate", r.txnWrite(1, 0, 0))
	r.expect("appended", stepOf(1, 0, 1, kafkatxn.Commit))
	r.view()
	if r.pass(producers.RandomLifetime); r.Shrink() != 0 || !r.producers.Empty() {
		t.Fatal("the producer has not expired after its transaction")
	}
	// The next leader replays the marker that this one has forgotten, and must still see the late begin.
	r.expect("appended", stepOf(1, 0, 1, kafkatxn.Begin), r.txnWrite(1, 0, 1))
	if v := r.failOver().view(); v.Stable != 1 || v.End != 2 {
		t.Errorf("got %+v, want the second record undecided", v)
	}
}

func (r *ruleRange) replaceSegment(i int) {
	topic, cr := *r.env.topic, *r.env.topic.Ranges[0]
	cr.Segments, topic.Ranges = slices.Clone(cr.Segments), []*catalog.Range{&cr}
	cr.Segments[i].Replacement, cr.Replacements, r.env.topic = &catalog.Replacement{}, cr.Replacements+1, &topic
}

func TestBeginsResumeOnceAbortedRecordsAreRemoved(t *testing.T) {
	for aborts, outcome := range map[int]string{kafkatxn.MaxSpans + 12: "appended", 2 * kafkatxn.MaxSpans: "overloaded"} {
		r, spans := newTxnRange(t), make([]kafkatxn.Span, aborts)
		for n, users := range []int{1, aborts - 1} {
			r.expect("appended", stepOf(n, 0, 1, kafkatxn.Begin))
			r.openSegment()
			r.entry.Segments[n].UserBefore, r.entry.Segments[n].Users = uint64(n), uint64(users)
		}
		r.entry.Open.UserBefore = uint64(aborts)
		for i := range spans {
			spans[i].First, spans[i].End = int64(i), int64(i+1)
		}
		var err error
		r.producers.Txns, err = kafkatxn.DecodePartition(kafkatxn.NewSpans(spans).Append([]byte{1, 0}))
		r.topic.must(err)
		// The second segment is replaced during the grace of the first.
		for segment, want := range []string{"overloaded", outcome} {
			r.replaceSegment(segment)
			r.Txns().ForgetSpans()
			r.expect(want, stepOf(2, 0, 1, kafkatxn.Begin))
		}
		r.pass(SpanGrace)
		r.Txns().ForgetSpans()
		r.expect("appended", stepOf(3, 0, 1, kafkatxn.Begin))
		if got := r.view().Spans.Len(); got != aborts-1 {
			t.Errorf("the view has %d of %d spans, want all of the second segment", got, aborts)
		}
	}
}

func TestSpanOutlivesItsRecordsByGrace(t *testing.T) {
	r := newTxnRange(t)
	for n := range 2 {
		r.expect("appended", stepOf(n, 0, 1, kafkatxn.Begin), r.txnWrite(n, 0, 0), stepOf(n, 0, 1, kafkatxn.Abort))
		r.openSegment()
		r.entry.Segments[n].UserBefore, r.entry.Segments[n].Users = uint64(n), 1
	}
	expectAfter := func(d time.Duration, busy bool, spans int, removals uint64) {
		t.Helper()
		r.pass(d)
		if again, v := r.Txns().ForgetSpans(), r.view(); again != busy || v.Spans.Len() != spans || v.Removals != removals {
			t.Fatalf("got %t and %+v, want %t, %d spans and %d removals", again, v, busy, spans, removals)
		}
	}
	r.view()
	expectAfter(time.Hour, false, 2, 0)
	r.replaceSegment(0)
	expectAfter(0, true, 2, 0)
	expectAfter(SpanGrace-time.Second, true, 2, 0)
	r.replaceSegment(1)
	expectAfter(time.Second, true, 1, 2)
	expectAfter(SpanGrace, false, 0, 4)
}

// txnEvent is a step, or a record if step is nil. It is committed once the range's log is committed up to end.
type txnEvent struct {
	producer int
	step     *kafkatxn.PartitionStep
	end      ident.Offset
}

// txnRecord is a record with the marker that applies to it, if any.
type txnRecord struct {
	producer int
	marker   kafkatxn.Step
}

const modelProducers = 3

// interpret derives the producers and the records of a partition from all its events.
func interpret(events []txnEvent) (parts [modelProducers]kafkatxn.Part, sequences [modelProducers]uint32, records []txnRecord) {
	for _, e := range events {
		if e.step == nil {
			records = append(records, txnRecord{producer: e.producer})
			sequences[e.producer]++
			continue
		}
		var ended kafkatxn.Step
		parts[e.producer], ended = parts[e.producer].Apply(e.step.Txn, e.step.Step)
		for i := range records {
			if records[i] == (txnRecord{producer: e.producer}) {
				records[i].marker = ended
			}
		}
	}
	return parts, sequences, records
}

// txnModel is a partition's leader beside the events that its log must have.
type txnModel struct {
	*ruleRange
	events []txnEvent
}

func (m *txnModel) committed() []txnEvent {
	_, tail, _ := m.log.Committed()
	return slices.DeleteFunc(slices.Clone(m.events), func(e txnEvent) bool { return e.end > tail.End })
}

func (m *txnModel) act(rng *rand.Rand) {
	parts, sequences, _ := interpret(m.events)
	switch n, action := rng.IntN(modelProducers), rng.IntN(100); {
	case action < 35:
		a := stepOf(n, 0, max(parts[n].Txn.Number+rng.Uint64N(3), 2)-1, kafkatxn.Step(max(rng.IntN(4), 1)))
		m.submit(a)
		m.events = append(m.events, txnEvent{n, a.Step, m.env.tail.End})
	case action < 65:
		if m.submit(m.txnWrite(n, 0, sequences[n])); parts[n].Open {
			m.events = append(m.events, txnEvent{n, nil, m.env.tail.End})
		}
	case action < 88 && len(m.env.appended) > 0:
		rest := m.env.appended[1:]
		m.env.appended = m.env.appended[:1]
		m.commit()
		m.env.appended = rest
	case action < 92:
		m.truncate()
	case action < 95:
		m.commit()
		m.openSegment()
	case action < 99:
		m.commit()
		m.ruleRange = m.failOver()
	default:
		m.addPartition(rng.IntN(2) == 0)
	}
}

// truncate drops the uncommitted batches.
func (m *txnModel) truncate() {
	_, tail, _ := m.log.Committed()
	m.events, m.env.tail, m.env.batches = m.committed(), tail, m.env.batches[:len(m.env.batches)-len(m.env.appended)]
	m.env.settle(m.Leader, quorum.Rejected)
}

func (m *txnModel) addPartition(fromLog bool) {
	m.commit()
	parent, keys := m.ruleRange, m.entry.KeyRange
	if fromLog {
		parent.producers = nil
	}
	m.ruleRange = m.topic.addRange(keyspace.KeyRange{Last: keys.Last - 1}, parent)
	m.entry.Link = &catalog.PartitionLink{Base: parent.entry.KafkaOffset(parent.env.tail.Users)}
	if added := m.topic.addRange(keyspace.KeyRange{First: keys.Last, Last: keys.Last}, parent); !added.producers.Txns.Empty() {
		m.topic.t.Fatal("the added partition has inherited transactions")
	}
	for i := range m.events {
		m.events[i].end = 0
	}
}

func TestViewMatchesCommittedLog(t *testing.T) {
	outcomes := map[kafkatxn.Step]int{}
	for seed := range testscale.Pick(20, 1000) {
		rng, m := rand.New(rand.NewPCG(uint64(seed), 0)), txnModel{ruleRange: newTxnRange(t)}
		for range 300 {
			m.cfg.SnapshotBytes = 0 // so that snapshots follow uncommitted steps
			m.act(rng)
			_, _, records := interpret(m.committed())
			stable := slices.IndexFunc(append(records, txnRecord{}), func(r txnRecord) bool { return r.marker == 0 })
			v := m.view()
			if v.End != int64(len(records)) || v.Stable != int64(stable) {
				t.Fatalf("seed %d: got %+v for the records %v", seed, v, records)
			}
			for i, r := range records {
				if outcomes[r.marker]++; v.Aborted(txnProducer(r.producer), int64(i)) != (r.marker == kafkatxn.Abort) {
					t.Fatalf("seed %d: %+v is wrong about offset %d of %v", seed, v, i, records)
				}
			}
		}
	}
	if len(outcomes) != 3 {
		t.Errorf("the records had the markers %v, want undecided, committed and aborted ones", outcomes)
	}
}
