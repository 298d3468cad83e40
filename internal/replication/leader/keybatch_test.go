package leader

import (
	"errors"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

func submitOps(t *testing.T, r *Leader, w *fakeEnv, numbered bool, ops ...KeyWrite) {
	t.Helper()
	number := NumberOf(producers.RandomID([16]byte{1}), 1, 1, 0)
	if !numbered {
		number = nil
	}
	if err := r.Append(KeyAppendOf(ops, number, w.Elapsed(), func(Result, error) {})); err != nil {
		t.Fatal(err)
	}
}

func TestKeyOpsSeeEarlierOpsAndUncommittedRecords(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	k := []byte("k")
	submitOps(t, r, w, false,
		KeyWrite{Key: k, Value: []byte("100000000"), Condition: keyindex.Condition{IfAbsent: true}},
		KeyWrite{Key: k, Value: []byte("other"), Condition: keyindex.Condition{IfAbsent: true}},
		KeyWrite{Key: k, Change: KeyIncrement, Delta: 1})
	submitOps(t, r, w, false, KeyWrite{Key: k, Change: KeyAppend, Value: []byte("x")}, KeyWrite{Key: k, Change: KeyIncrement}, KeyWrite{Key: k, Change: KeyGet})
	if early := r.Completions(); len(early) > 0 || len(w.batches) != 2 {
		t.Fatalf("got %d completions before the commit and %d batches, want 0 and 2", len(early), len(w.batches))
	}
	done := w.settle(r, quorum.Committed)
	first, second := done[0].Result.Keys, done[1].Result.Keys
	if first[0].Err != nil || status.CodeOf(first[1].Err) != status.ConditionFailed || string(first[2].Bytes) != "100000001" {
		t.Errorf("first batch: got %+v", first)
	}
	if second[0].Sum != 10 || second[0].Stored != 11 || !errors.Is(second[1].Err, cache.ErrNotInteger) || string(second[2].Bytes) != "100000001x" {
		t.Errorf("second batch: got %+v", second)
	}
}

func TestKeyOpsStopAtValueOnDisk(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	increment := KeyWrite{Key: []byte("cold"), Change: KeyIncrement, Delta: 1}
	submitOps(t, r, w, false, KeyWrite{Key: increment.Key, Value: []byte("100000000")})
	w.settle(r, quorum.Committed)
	submitOps(t, r, w, false, KeyWrite{Key: []byte("a")}, increment, KeyWrite{Key: []byte("b")})
	if got := w.settle(r, quorum.Committed)[0].Result.Keys; len(got) != 1 {
		t.Fatalf("executed %d operations, want only the one before the cold key", len(got))
	}
	submitOps(t, r, w, false, increment)
	work, _ := r.Work()
	if len(work.Load) != 1 || len(work.Load[0].Loads) != 1 {
		t.Fatalf("got %+v, want one load", work.Load)
	}
	a := work.Load[0]
	a.Loads[0].Value = cache.Value{Found: true, Version: a.Loads[0].Version, Bytes: []byte("100000000")}
	if err := r.Append(a); err != nil {
		t.Fatal(err)
	}
	if got := w.settle(r, quorum.Committed)[0].Result.Keys[0]; string(got.Bytes) != "100000001" {
		t.Errorf("got %+v, want 100000001", got)
	}
}

// The put was rejected in the first attempt. Running it again would undo the delete that followed it.
func TestRetriedKeyOpsAreNotEvaluatedAgain(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	k := []byte("k")
	submitOps(t, r, w, false, KeyWrite{Key: k, Value: []byte("old")})
	ops := []KeyWrite{{Key: k, Value: []byte("new"), Condition: keyindex.Condition{IfAbsent: true}}, {Key: k, Change: KeyDelete, If: IfExists}}
	submitOps(t, r, w, true, ops...)
	w.settle(r, quorum.Committed)
	written := len(w.batches)
	submitOps(t, r, w, true, ops...)
	got := r.Completions()[0].Result.Keys
	if len(w.batches) != written || status.CodeOf(got[0].Err) != status.Unknown || got[1].Err != nil || !got[1].Duplicate {
		t.Errorf("the retry appended %d batches and returned %+v", len(w.batches)-written, got)
	}
}

// Operations of different clients share a batch, and a client reuses its buffer once its own have completed.
func TestReturnedValueDoesNotAliasAnotherOperation(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	k, buffer := []byte("k"), []byte("value")
	submitOps(t, r, w, false, KeyWrite{Key: k, Value: buffer}, KeyWrite{Key: k, Change: KeyGet})
	got := w.settle(r, quorum.Committed)[0].Result.Keys[1]
	if clear(buffer); string(got.Bytes) != "value" {
		t.Errorf("got %q, want value", got.Bytes)
	}
}
