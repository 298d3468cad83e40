package leader

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

// returnAndRetry hands all pending appends back, as a roll does, and commits their retries.
func returnAndRetry(t *testing.T, r *Leader, w *fakeEnv, sealedAt quorum.Tail) {
	t.Helper()
	w.settle(r, quorum.Returned)
	w.tail = sealedAt
	r.rollBack(sealedAt.End)
	for _, a := range r.drainQueue() {
		if err := r.Append(a); err != nil {
			t.Fatal(err)
		}
	}
	w.settle(r, quorum.Committed)
}

func shortValue(r *Leader, key []byte) string {
	return string(r.FindKey(key, keyindex.Version{}, new(ident.Timestamp)).Short.Append(nil))
}

// The first append stops at a value on disk. The caller submits the rest, so a retry must not execute it too.
func TestRetryAfterEarlyAckExecutesOnlyAcknowledgedOps(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	cold, n := []byte("cold"), []byte("n")
	submitOps(t, r, w, false, KeyWrite{Key: cold, Value: []byte("a value that is not short")})
	w.settle(r, quorum.Committed)
	sealedAt := w.tail
	w.topic.Settings.Ack = catalog.AckPrimary
	ops := []KeyWrite{{Key: n, Value: []byte("0")}, {Key: cold, Change: KeyGet}, {Key: n, Change: KeyIncrement, Delta: 1}}
	submitOps(t, r, w, false, ops...)
	if got := r.Completions()[0].Result.Keys; len(got) != 1 {
		t.Fatalf("acknowledged %d operations, want 1", len(got))
	}
	r.cfg.Values = everyValue{} // the caller's next append has loaded the value
	submitOps(t, r, w, false, ops[1:]...)
	r.Completions()
	returnAndRetry(t, r, w, sealedAt)
	if got := shortValue(r, n); got != "1" {
		t.Errorf("got %q after one increment, want 1", got)
	}
}

// everyValue is a value cache that always has an empty value.
type everyValue struct{}

func (everyValue) Get([]byte, *cache.Value) bool { return true }
func (everyValue) Put([]byte, *cache.Value)      {}

// After a split, each append goes to the range of its first key, and nobody resubmits the rest of an acknowledged one.
func TestAcknowledgedOpsAreReroutedOneByOne(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	w.topic.Settings.Ack = catalog.AckPrimary
	submitOps(t, r, w, false, KeyWrite{Key: []byte("a")}, KeyWrite{Key: []byte("a"), Condition: keyindex.Condition{IfAbsent: true}}, KeyWrite{Key: []byte("b")})
	r.Completions()
	w.settle(r, quorum.Returned)
	var got []string
	for _, a := range r.Moved() {
		if got = append(got, string(a.Ops[0].Key)); len(a.Ops) != 1 || a.Ops[0].IfAbsent {
			t.Errorf("an append has the operations %+v, want one that was applied", a.Ops)
		}
	}
	if !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got appends for %q, want a and b", got)
	}
}

// The second write declares the first one completed, and that floor survives the rollback.
func TestAcknowledgedOpBelowFloorIsRetried(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	n := []byte("n")
	submitOps(t, r, w, false, KeyWrite{Key: n, Value: []byte("0")})
	w.settle(r, quorum.Committed)
	sealedAt := w.tail
	w.topic.Settings.Ack = catalog.AckPrimary
	for floor := range uint64(2) {
		number := NumberOf(producers.RandomID([16]byte{1}), 1, floor+1, floor)
		ops := []KeyWrite{{Key: n, Change: KeyIncrement, Delta: 1}}
		if err := r.Append(KeyAppendOf(ops, number, w.Elapsed(), func(Result, error) {})); err != nil {
			t.Fatal(err)
		}
		r.Completions()
	}
	returnAndRetry(t, r, w, sealedAt)
	if got := shortValue(r, n); got != "2" {
		t.Errorf("got %q after two increments, want 2", got)
	}
}

// Each batch declares the one before it completed, and that floor would survive a rollback.
func TestAcknowledgedBatchBelowFloorIsRetried(t *testing.T) {
	r, w := serve(t, catalog.Log)
	produce(t, r, w, 1, nil)
	w.settle(r, quorum.Committed)
	sealedAt, sealed := w.tail, len(w.batches)
	w.topic.Settings.Ack = catalog.AckPrimary
	for _, n := range []uint64{2, 2, 3} { // with a duplicate
		produce(t, r, w, n, nil)
		r.Completions()
	}
	w.settle(r, quorum.Returned)
	cr := w.topic.Ranges[0]
	cr.Segments = make([]catalog.SealedSegment, 1)
	cr.Segments[0].ID, cr.Segments[0].Epoch, cr.Segments[0].End = 1, 1, sealedAt.End
	cr.Open = &catalog.OpenSegment{ID: 2, Epoch: 1, Base: sealedAt.End}
	w.tail, w.batches = sealedAt, w.batches[:sealed]
	r.OnStateChange(quorum.Serving, 0)
	if work, _ := r.Work(); work.Recover != 0 {
		x := r.Recovery(w.topic, segments{w}, nil)
		state, err := x.Producers()
		r.Recovered(work.Recover, RecoveredState{Producers: state}, err)
	}
	var got []uint64
	for _, b := range w.batches {
		if h, _ := batch.ParseHeader(b); h.HasProducer {
			p, _ := batch.ProducerOf(b)
			got = append(got, p.First)
		}
	}
	if !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("the log has the sequence numbers %v, want 1, 2 and 3", got)
	}
}

// The value leaves the cache before the retry. Waiting for the disk would let the put overtake the append.
func TestAcknowledgedOpIsRetriedWithoutLoad(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	k := []byte("k")
	submitOps(t, r, w, false, KeyWrite{Key: k, Value: []byte("a value that is not short")})
	w.settle(r, quorum.Committed)
	sealedAt := w.tail
	w.topic.Settings.Ack, r.cfg.Values = catalog.AckPrimary, everyValue{}
	for _, op := range []KeyWrite{{Key: k, Change: KeyAppend, Value: []byte("x")}, {Key: k, Value: []byte("1")}} {
		submitOps(t, r, w, false, op)
		r.Completions()
	}
	r.cfg.Values = nil
	returnAndRetry(t, r, w, sealedAt)
	if work, _ := r.Work(); len(work.Load) > 0 || shortValue(r, k) != "1" {
		t.Errorf("%d operations wait for the disk, and the value is %q, want none and 1", len(work.Load), shortValue(r, k))
	}
}

// The append was told that its condition failed, so it must not be evaluated again.
func TestAcknowledgedRejectionIsNotRetried(t *testing.T) {
	r, w := serve(t, catalog.Log)
	w.topic.Settings.Ack = catalog.AckPrimary
	produce(t, r, w, 1, nil)
	r.completeAfterCommit(pending{a: Append{Done: func(Result, error) {}}, err: errNoValue}, ruleNone)
	r.Completions()
	if w.settle(r, quorum.Returned); len(r.queue) != 1 {
		t.Errorf("%d appends are retried, want only the successful one", len(r.queue))
	}
}
