package leader

import (
	"iter"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
)

// fakeEnv is a fault-free environment and log for one range. Appends stay pending until the test completes
// them.
type fakeEnv struct {
	topic    *catalog.Topic
	wallTime ident.Timestamp
	tail     quorum.Tail
	batches  [][]byte
	appended []quorum.Result // pending appends; Outcome is not set yet
	timeline uint64
	noLease  bool // the leader holds no lease
}

var self = catalog.Owner{Store: ident.StoreID{1}, Process: ident.Incarnation{1}}

// serve returns a serving leader for the only range of a new topic.
func serve(t testing.TB, typ catalog.TopicType) (*Leader, *fakeEnv) {
	t.Helper()
	cr := &catalog.Range{ID: 1, KeyRange: keyspace.Full(), Epoch: 1, Owner: self, Open: &catalog.OpenSegment{ID: 1, Epoch: 1}}
	w := &fakeEnv{topic: &catalog.Topic{Type: typ, Settings: catalog.DefaultSettings(), Ranges: []*catalog.Range{cr}}, wallTime: 1000}
	r := New(Config{Range: 1, KeyRange: keyspace.Full(), Self: self, SingleNode: true, Env: w, QueueBudget: NewBudget(1 << 20), SnapshotBytes: 20_000})
	r.Attach(fakeLog{w})
	r.OnStateChange(quorum.Serving, 0)
	if work, _ := r.Work(); work.Recover != 1 {
		t.Fatalf("a new leader requested %+v, want a recovery of epoch 1", work)
	}
	x := r.Recovery(w.topic, segments{w}, nil)
	state, err := x.Producers()
	if err != nil {
		t.Fatal(err)
	}
	keys, err := x.Keys(nil)
	if err != nil || !r.Recovered(1, RecoveredState{state, keys}, nil) || !r.Serves() {
		t.Fatal("a new range is not served:", err)
	}
	return r, w
}

// settle completes all pending appends with one outcome and returns the leader's completions.
func (w *fakeEnv) settle(r *Leader, fate quorum.AppendOutcome) []Completion {
	handed := w.appended
	w.appended = nil
	for _, res := range handed {
		res.Outcome = fate
		r.OnAppendResult(res)
	}
	return r.Completions()
}

func (w *fakeEnv) Topic() *catalog.Topic         { return w.topic }
func (w *fakeEnv) Present() *catalog.Range       { return w.topic.Ranges[0] }
func (w *fakeEnv) Timeline() uint64              { return w.timeline }
func (w *fakeEnv) Now() ident.Timestamp          { return w.wallTime }
func (w *fakeEnv) Elapsed() quorum.Instant       { return quorum.Instant(w.wallTime) * 1000 }
func (w *fakeEnv) Alive(ident.StoreID) bool      { return true }
func (w *fakeEnv) Room(int) error                { return nil }
func (w *fakeEnv) RoomForEffects() error         { return nil }
func (w *fakeEnv) KeyPressure() KeyPressure      { return KeyPressure{} }
func (w *fakeEnv) Evicted(int)                   {}
func (w *fakeEnv) RoomForKeys() error            { return nil }
func (w *fakeEnv) Outdated(ident.SegmentID) bool { return false }
func (w *fakeEnv) Refusal() error                { return nil }
func (w *fakeEnv) Failure() error                { return nil }
func (w *fakeEnv) Limit(string)                  {}
func (w *fakeEnv) Fault(what string, err error)  { panic(what + ": " + err.Error()) }

type fakeLog struct{ *fakeEnv }

func (l fakeLog) State() quorum.State                    { return quorum.Serving }
func (l fakeLog) Epoch() ident.Epoch                     { return 1 }
func (l fakeLog) Tail() quorum.Tail                      { return l.tail }
func (l fakeLog) LocalEnd() ident.Offset                 { return l.tail.End }
func (l fakeLog) Leased() bool                           { return !l.noLease }
func (l fakeLog) AcquireLeadership(quorum.View) error    { return nil }
func (l fakeLog) Overloaded(int) bool                    { return false }
func (l fakeLog) Roll() error                            { return nil }
func (l fakeLog) Regrant() error                         { return nil }
func (l fakeLog) TransferLeadership(catalog.Owner) error { return nil }
func (l fakeLog) End() error                             { return nil }
func (l fakeLog) Cancel()                                {}
func (l fakeLog) Resign()                                {}

func (l fakeLog) Committed() (catalog.OpenSegment, quorum.Tail, bool) {
	return *l.topic.Ranges[0].Open, l.tail, true
}

func (l fakeLog) AppendWithPriority(at ident.Timestamp, token uint64, b []byte, _ batch.Priority) error {
	return l.Append(at, token, b)
}

func (l fakeLog) Append(at ident.Timestamp, token uint64, b []byte) error {
	w := l.fakeEnv
	batch.Stamp{Epoch: 1, Base: w.tail.End, Chain: w.tail.Chain, AppendTime: at}.Apply(b)
	h, err := batch.ParseHeader(b)
	w.appended = append(w.appended, quorum.Result{Token: token, Base: h.Base})
	w.tail = quorum.Tail{End: h.End(), Users: w.tail.Users + h.UserRecords(), Bytes: w.tail.Bytes + uint64(len(b)), Chain: batch.NextChain(b), LastTime: at}
	w.batches = append(w.batches, b)
	return err
}

type segments struct{ *fakeEnv }

func (s segments) End(*catalog.Range, *catalog.OpenSegment) ident.Offset { return s.tail.End }

func (s segments) Read(_ *catalog.Range, _ *catalog.OpenSegment, from, to ident.Offset) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		for _, b := range s.batches {
			h, err := batch.ParseHeader(b)
			if h.End() > from && h.Base < to && !yield([][]byte{b}, err) {
				return
			}
		}
	}
}

// produce appends an idempotent batch with one record.
func produce(t *testing.T, r *Leader, w *fakeEnv, n uint64, key []byte) {
	t.Helper()
	h := batch.Producer{ID: producers.RandomID([16]byte{}), Session: 1, First: n, Prev: n - 1, Floor: n - 1, KeyRange: keyspace.Full()}
	b := batch.NewBuilder(batch.Options{Producer: &h})
	if err := b.Add(&batch.Record{Key: key, Sequence: n}); err != nil {
		t.Fatal(err)
	}
	a, err := Accept(w.topic, false, b.Finish(), w.Elapsed(), func(Result, error) {})
	if err == nil {
		err = r.Append(a)
	}
	if err != nil {
		t.Fatal(err)
	}
}
