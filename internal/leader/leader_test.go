package leader

import (
	"iter"
	"testing"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/quorum"
)

// fakeEnv is a fault-free environment and log for one range. Appends stay pending until the test completes
// them.
type world struct {
	topic   *catalog.Topic
	day     ident.Timestamp
	tail    quorum.Tail
	batches [][]byte
	handed  []quorum.Result // pending appends; Outcome is not set yet
	alone   bool            // the leader holds no lease
}

var self = catalog.Owner{Store: ident.StoreID{1}, Process: ident.Incarnation{1}}

// serve returns a serving leader for the only range of a new topic.
func serve(t *testing.T, typ catalog.TopicType) (*Range, *world) {
	t.Helper()
	cr := &catalog.Range{ID: 1, KeyRange: keyspace.Full(), Epoch: 1, Owner: self, Open: &catalog.OpenSegment{ID: 1, Epoch: 1}}
	w := &world{topic: &catalog.Topic{Type: typ, Settings: catalog.DefaultSettings(), Ranges: []*catalog.Range{cr}}, day: 1000}
	r := New(Config{Range: 1, KeyRange: keyspace.Full(), Self: self, Alone: true, World: w, Waiting: NewBudget(1 << 20), SnapshotBytes: 20_000})
	r.Attach(theLog{w})
	r.Changed(quorum.Serving, 0)
	if work, _ := r.Work(); work.Recover != 1 {
		t.Fatalf("of a new leader is wanted %+v", work)
	}
	x := r.Recovery(w.topic, segments{w}, nil)
	state, err := x.Producers()
	if err != nil {
		t.Fatal(err)
	}
	keys, err := x.Keys(nil)
	if err != nil || !r.Recovered(1, Known{state, keys}, nil) || !r.Serves() {
		t.Fatal("a new range is not served:", err)
	}
	return r, w
}

// settle completes all pending appends with one outcome and returns the leader's completions.
func (w *world) settle(r *Range, fate quorum.Fate) []Answer {
	handed := w.handed
	w.handed = nil
	for _, res := range handed {
		res.Fate = fate
		r.Settled(res)
	}
	return r.Answers()
}

func (w *world) Topic() *catalog.Topic         { return w.topic }
func (w *world) Present() *catalog.Range       { return w.topic.Ranges[0] }
func (w *world) Now() ident.Timestamp          { return w.day }
func (w *world) Elapsed() quorum.Instant       { return quorum.Instant(w.day) * 1000 }
func (w *world) Alive(ident.StoreID) bool      { return true }
func (w *world) Room(int) error                { return nil }
func (w *world) RoomForKeys() error            { return nil }
func (w *world) Outdated(ident.SegmentID) bool { return false }
func (w *world) Level() int                    { return catalog.Level }
func (w *world) Refusal() error                { return nil }
func (w *world) Failure() error                { return nil }
func (w *world) Limit(string)                  {}
func (w *world) Fault(what string, err error)  { panic(what + ": " + err.Error()) }

type theLog struct{ *world }

func (l theLog) State() quorum.State          { return quorum.Serving }
func (l theLog) Epoch() ident.Epoch           { return 1 }
func (l theLog) Tail() quorum.Tail            { return l.tail }
func (l theLog) Own() ident.Offset            { return l.tail.End }
func (l theLog) Leased() bool                 { return !l.alone }
func (l theLog) Claim(quorum.View) error      { return nil }
func (l theLog) Roll() error                  { return nil }
func (l theLog) Regrant() error               { return nil }
func (l theLog) HandOver(catalog.Owner) error { return nil }
func (l theLog) End() error                   { return nil }
func (l theLog) Cancel()                      {}
func (l theLog) Resign()                      {}

func (l theLog) Committed() (catalog.OpenSegment, quorum.Tail, bool) {
	return *l.topic.Ranges[0].Open, l.tail, true
}

func (l theLog) Append(at ident.Timestamp, token uint64, b []byte) error {
	w := l.world
	batch.Stamp{Epoch: 1, Base: w.tail.End, Chain: w.tail.Chain, AppendTime: at}.Apply(b)
	h, err := batch.ParseHeader(b)
	w.handed = append(w.handed, quorum.Result{Token: token, Base: h.Base})
	w.tail = quorum.Tail{End: h.End(), Bytes: w.tail.Bytes + uint64(len(b)), Chain: batch.NextChain(b), LastTime: at}
	w.batches = append(w.batches, b)
	return err
}

type segments struct{ *world }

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
func produce(t *testing.T, r *Range, w *world, n uint64, key []byte) {
	t.Helper()
	h := batch.Producer{ID: producers.DrawnID([16]byte{}), Session: 1, First: n, Prev: n - 1, Floor: n - 1, KeyRange: keyspace.Full()}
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
