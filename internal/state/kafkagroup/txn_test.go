package kafkagroup

import (
	"errors"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// failOver replaces the state with its stored form.
func (f *fixture) failOver() {
	f.t.Helper()
	var err error
	f.State, err = Load(f.Append(nil), f.now)
	f.expect(err, nil)
}

// writer is a transactional producer on one connection. A copy of it is that connection after it has been abandoned.
type writer struct {
	f      *fixture
	txn    kafkatxn.Txn
	ticket Ticket
}

func (f *fixture) writer(producer int64) *writer {
	return &writer{f: f, txn: kafkatxn.Txn{Name: kafkatxn.Name{Tenant: "acme", Identity: "app", ID: "tx"}, Producer: producer, Timeline: 7}}
}

func (w *writer) step(s kafkatxn.Step) { w.f.expect(w.f.Step(w.f.now, w.txn, s), nil) }

func (w *writer) begin() *writer {
	w.txn.Number++
	w.step(kafkatxn.Begin)
	return w
}

func (w *writer) send(c Caller, offset int64, want Code) {
	w.f.t.Helper()
	ticket, err := w.f.CommitInTxn(w.f.now, TxnCommit{Caller: c, Txn: w.txn, Ticket: w.ticket, Offsets: at(offset)})
	r, _ := errors.AsType[Rejection](err)
	if w.ticket = max(w.ticket, ticket, r.Ticket); r.Code != want {
		w.f.t.Fatalf("sending offset %d got %v, want code %d", offset, err, want)
	}
}

func TestOffsetsWaitForTheirMarker(t *testing.T) {
	f := stable(t)
	w := f.writer(1)
	w.send(outside, 5, InvalidTxnState)
	w.begin().send(outside, 5, 0)
	f.failOver()
	if f.expectOffset(0); len(f.Unstable()[orders]) != 1 || len(f.PendingTxns()) != 1 {
		t.Fatalf("the unstable partitions are %v", f.Unstable())
	}
	w.step(kafkatxn.Commit)
	w.step(kafkatxn.Begin) // late
	w.send(outside, 6, InvalidTxnState)
	first := *w
	w.begin().send(outside, 9, 0)
	first.step(kafkatxn.Commit) // late
	w.step(kafkatxn.Abort)
	if f.expectOffset(5); len(f.Unstable()) != 0 || f.HasTimers() {
		t.Fatalf("the unstable partitions are %v after the abort", f.Unstable())
	}
}

func TestLateTxnCommitEntersNoLaterTxn(t *testing.T) {
	for name, finish := range map[string]func(w *writer){
		"retried": func(w *writer) {
			w.ticket = 0
			w.send(outside, 2, CoordinatorLoadInProgress)
			w.send(outside, 2, 0)
			w.step(kafkatxn.Commit)
		},
		"aborted":   func(w *writer) { w.step(kafkatxn.Abort) },
		"ignored":   func(w *writer) { w.step(kafkatxn.Commit) },
		"forgotten": func(w *writer) { w.f.State = New(w.f.now) },
	} {
		t.Run(name, func(t *testing.T) {
			w := stable(t).writer(1).begin()
			unused := *w
			w.send(outside, 1, 0)
			w.step(kafkatxn.Commit)
			abandoned := *w.begin()
			finish(w)
			w.begin().f.failOver()
			abandoned.send(outside, 2, CoordinatorLoadInProgress)
			unused.send(outside, 1, CoordinatorLoadInProgress)
		})
	}
}

func TestTxnCommitChecksProducerAndConsumer(t *testing.T) {
	f := stable(t, static("a", "pod"))
	w := f.writer(1).begin()
	w.send(Caller{Member: "a", Generation: 2}, 1, IllegalGeneration)
	w.send(Caller{Member: "b", Generation: 1}, 1, UnknownMemberID)
	w.send(Caller{Member: "b", Instance: "pod", Generation: 1}, 1, FencedInstanceID)
	w.send(Caller{Member: "a", Identity: "producer", Generation: 1}, 1, 0)
	w.send(outside, 1, 0)
	stranger, restored, successor := *w, *w, *w
	stranger.txn.Identity = "other"
	stranger.send(outside, 1, InvalidProducerIDMapping)
	restored.txn.Timeline++
	restored.send(outside, 1, InvalidProducerEpoch)
	w.step(kafkatxn.Abort)
	successor.txn.Epoch, successor.ticket = 1, 0
	successor.begin().send(outside, 1, 0)
	w.send(outside, 1, InvalidProducerEpoch)
}

func TestOffsetThatArrivedLastPrevails(t *testing.T) {
	f := stable(t)
	a, b := f.writer(1), f.writer(2)
	a.begin().send(outside, 9, 0)
	f.expect(f.Commit(f.now, outside, Stamp{}, at(3)), nil)
	f.failOver()
	a.step(kafkatxn.Commit)
	f.expectOffset(3)

	a.begin().send(outside, 9, 0)
	f.expect(f.Commit(f.now, outside, Stamp{}, at(4)), nil)
	a.send(outside, 8, 0)
	a.step(kafkatxn.Commit)
	f.expectOffset(8)

	for i, marker := range []kafkatxn.Step{kafkatxn.Commit, kafkatxn.Abort} {
		a.begin().send(outside, 21, 0)
		b.begin().send(outside, 20, 0)
		b.step(marker)
		a.step(kafkatxn.Commit)
		f.expectOffset(int64(20 + i))
	}
}

func TestPendingOffsetsOutliveCleanups(t *testing.T) {
	f := stable(t)
	w := f.writer(1).begin()
	w.send(outside, 9, 0)
	expectRejection(t, f.CheckDeletable(), NonEmptyGroup, `"tx"`)
	f.expect(f.DeleteOffsets(&at(0)[0]), nil)
	f.EndSessions(f.now)
	f.LimitOffsets(orders, []int64{7})
	if f.pass(OffsetRetention); f.Prune(f.now, func(ident.TopicID) bool { return false }) || f.IsUnused(f.now) {
		t.Fatal("the group has expired")
	}
	w.step(kafkatxn.Commit)
	f.expectOffset(7)
	f.expect(f.CheckDeletable(), nil)

	w.begin().send(outside, 9, 0)
	f.Prune(f.now, func(ident.TopicID) bool { return true })
	if w.step(kafkatxn.Commit); len(f.Offsets()) > 0 {
		t.Error("a deleted topic has offsets")
	}
	if f.pass(OffsetRetention); !f.Prune(f.now, nil) || len(f.producers) > 0 {
		t.Error("the idle producer is remembered")
	}
}

func TestOnlyIdleProducersMakeRoom(t *testing.T) {
	f := stable(t)
	w := f.writer(0)
	w.txn.ID, w.txn.Number = strings.Repeat("x", MaxProducerBytes/4), 1
	for w.txn.Producer = range int64(3) {
		w.step(kafkatxn.Begin)
	}
	large := TxnCommit{Caller: outside, Txn: w.txn, Offsets: at(1)}
	large.Offsets[0].Offsets[0].Metadata = strings.Repeat("x", MaxOffsetBytes)
	_, err := f.CommitInTxn(f.now, large)
	expectRejection(t, err, InvalidCommitOffsetSize, "offsets of a group")
	extra := *w
	extra.txn.Producer = 9
	expectRejection(t, f.Step(f.now, extra.txn, kafkatxn.Begin), GroupMaxSizeReached, "open transactions")
	extra.step(kafkatxn.Abort)
	w.step(kafkatxn.Abort)
	extra.begin()
	if f.pass(resolveInterval); len(f.DueTxns(f.now)) != 3 || len(f.Append(nil)) > MaxProducerBytes {
		t.Errorf("the group has %d producers", len(f.producers))
	}
}
