package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

type fakeGate struct{ closed, readOnly bool }

func (g *fakeGate) ReadOnly() bool { return g.readOnly }

func (g *fakeGate) Closed() bool { return g.closed }

func TestGateHoldsAppendsInOrder(t *testing.T) {
	r, w := serve(t, catalog.Log)
	w.settle(r, quorum.Committed)
	gate := &fakeGate{}
	r.cfg.Gate, r.cfg.QueueBudget = gate, NewBudget(1)
	produce(t, r, w, 1, nil)
	gate.closed = true
	produce(t, r, w, 2, nil)
	r.OnRetryTimer(AppendTimeout)
	if done := w.settle(r, quorum.Committed); len(done) != 1 || r.LastCommit() != (Position{1, w.tail.End}) {
		t.Fatalf("%d appends completed up to %v, want only the one that passed the gate", len(done), r.LastCommit())
	}
	gate.closed = false
	produce(t, r, w, 3, nil) // it arrives before the driver reports that the gate is open
	if len(w.appended) > 0 {
		t.Fatal("an append overtook one that waits for the gate")
	}
	r.OnGateOpen()
	if done := w.settle(r, quorum.Committed); len(done) != 2 || done[0].Err != nil || done[1].Err != nil {
		t.Errorf("after the gate opened: %+v, want two successful appends", done)
	}
}

func TestGateHoldsAppendsThatWaitedForSegment(t *testing.T) {
	r, w := serve(t, catalog.Log)
	w.settle(r, quorum.Committed)
	r.cfg.Gate = &fakeGate{closed: true}
	r.OnStateChange(quorum.Frozen, 0)
	produce(t, r, w, 1, nil)
	r.OnStateChange(quorum.Serving, 0)
	if done := w.settle(r, quorum.Committed); len(done) > 0 {
		t.Error("a queued append passed the closed gate when the next segment opened")
	}
}

func TestCutAwaitsEarlyAcknowledgements(t *testing.T) {
	r, w := serve(t, catalog.Log)
	w.settle(r, quorum.Committed)
	w.topic.Settings.Ack = catalog.AckPrimary
	produce(t, r, w, 1, nil)
	var end Position
	if !r.AwaitAcknowledged(func(p Position, _ error) { end = p }) || len(r.Completions()) != 1 {
		t.Fatal("want the append acknowledged, and the cut waiting for its commit")
	}
	for _, c := range w.settle(r, quorum.Committed) {
		if res, err, due := c.Finish(); due {
			c.Done(res, err)
		}
	}
	if want := (Position{1, w.tail.End}); end != want {
		t.Errorf("the cut ends at %v, want %v", end, want)
	}
}

func TestReadOnlyRejectsReturnedAppendUnlessAcknowledged(t *testing.T) {
	for _, early := range []bool{false, true} {
		r, w := serve(t, catalog.Log)
		w.settle(r, quorum.Committed)
		if early {
			w.topic.Settings.Ack = catalog.AckPrimary
		}
		b := batch.NewBuilder(batch.Options{})
		_ = b.Add(&batch.Record{})
		a, _ := Accept(w.topic, false, b.Finish(), w.Elapsed(), func(Result, error) {})
		if err := r.Append(a); err != nil {
			t.Fatal(err)
		}
		r.Completions()
		r.cfg.Gate = &fakeGate{readOnly: true}
		r.OnStateChange(quorum.Frozen, 0)
		w.settle(r, quorum.Returned)
		r.OnStateChange(quorum.Serving, 0)
		if done := w.settle(r, quorum.Committed); len(done) != 1 || catalog.IsReadOnly(done[0].Err) == early {
			t.Errorf("acknowledged early=%t: got %+v", early, done)
		}
	}
}
