package leader

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// An internal append that does not commit is not retried. Its caller gets an error, whatever the outcome was.
func TestInternalAppendsAreNotRetried(t *testing.T) {
	for _, fate := range []quorum.AppendOutcome{quorum.Returned, quorum.Dropped, quorum.Lost} {
		r, w := serve(t, catalog.Cache)
		if err := r.Tick(func(error) {}); err != nil {
			t.Fatal(err)
		}
		answers := w.settle(r, fate)
		if len(answers) != 1 || answers[0].Err == nil {
			t.Errorf("fate %v: whoever waits is told %+v", fate, answers)
		}
		if work, _ := r.Work(); len(work.Dropped) > 0 || len(r.queue) > 0 {
			t.Errorf("fate %v: the record is sent again", fate)
		}
	}
}

// A record was removed from a batch as a duplicate of an uncommitted one. If the log returns both batches, the
// original may never be appended again, so the retry must include the removed record.
func TestRetryRestoresDeduplicatedRecords(t *testing.T) {
	b := batch.NewBuilder(batch.Options{})
	for _, id := range []string{"known", "new"} {
		if err := b.Add(&batch.Record{Value: []byte(id), Headers: []record.Header{record.MessageID(id)}}); err != nil {
			t.Fatal(err)
		}
	}
	whole := Append{Batch: b.Finish(), Records: 2}
	rest, err := whole.without([]int{0})
	if err != nil || rest.Records != 1 || len(rest.messages) != 1 {
		t.Fatalf("%+v, %v", rest, err)
	}
	again := rest.cloneForRetry()
	if h, err := batch.ParseHeader(again.Batch); err != nil || h.Count != 2 || again.Records != 2 {
		t.Errorf("%d records come back, %v", again.Records, err)
	}
}

// A client retries a write that "had no effect", so that may be reported only if no attempt can be in the log.
func TestAmbiguousAppendReportsUnknownOutcome(t *testing.T) {
	moved := &Rejection{Err: status.New(status.RangeMoved, "the keys have moved")}
	unmet := status.New(status.ConditionFailed, "no")
	for name, c := range map[string]struct {
		a    Append
		err  error
		want status.Code
	}{
		"the only try":                 {Append{}, ErrNoLeader, status.Unavailable},
		"after one without an answer":  {Append{Ambiguous: true}, ErrNoLeader, status.Unknown},
		"no space then":                {Append{Ambiguous: true}, status.New(status.DiskFull, "full"), status.Unknown},
		"in doubt by itself":           {Append{Ambiguous: true}, errNoQuorum, status.NoQuorum},
		"made":                         {Append{Ambiguous: true}, nil, ""},
		"its producer asks again":      {Append{Ambiguous: true}, moved, status.RangeMoved},
		"a version that is over":       {Append{Ambiguous: true, Kind: AppendKeyOps, Single: true, Ops: []KeyWrite{{Condition: keyindex.Condition{IfVersion: "v"}}}}, unmet, status.ConditionFailed},
		"a key that may be free again": {Append{Ambiguous: true, Kind: AppendKeyOps, Single: true, Ops: []KeyWrite{{Condition: keyindex.Condition{IfAbsent: true}}}}, unmet, status.Unknown},
	} {
		answer := Reject(&c.a, c.err)
		if _, got, _ := answer.Finish(); (got != nil || c.want != "") && status.CodeOf(got) != c.want {
			t.Errorf("%s: %v became %v, want %s", name, c.err, got, c.want)
		}
	}
}

func TestPartlyAppendedBatchReportsUnknownOutcome(t *testing.T) {
	var got error
	full := status.New(status.DiskFull, "full")
	for name, parts := range map[string][]error{"the second": {nil, full}, "the first": {full, nil}} {
		j := &splitCompletion{left: 2, done: func(_ Result, err error) { got = err }}
		for _, err := range parts {
			j.partDone(nil, Result{}, err)
		}
		if status.CodeOf(got) != status.Unknown {
			t.Errorf("%s was refused: %v", name, got)
		}
	}
	j := &splitCompletion{left: 2, done: func(_ Result, err error) { got = err }}
	j.partDone(nil, Result{}, full)
	j.partDone(nil, Result{}, full)
	if status.CodeOf(got) != status.DiskFull {
		t.Errorf("both were refused: %v", got)
	}
}

// A leader without a lease may have been replaced. It reports a failed condition only after committing a
// record, which proves that it is still the leader.
func TestRejectionWithoutLeaseWaitsForCommit(t *testing.T) {
	for _, alone := range []bool{false, true} {
		r, w := serve(t, catalog.Cache)
		put := func() []Completion {
			change := &KeyWrite{Key: []byte("k"), Condition: keyindex.Condition{IfAbsent: true}}
			if err := r.Append(change.Append(w.Elapsed(), func(Result, error) {})); err != nil {
				t.Fatal(err)
			}
			return r.Completions()
		}
		put()
		if made := w.settle(r, quorum.Committed); len(made) != 1 || made[0].Err != nil {
			t.Fatalf("the first put is answered by %+v", made)
		}
		w.noLease = alone
		if at := len(put()); at != 1 && !alone || at != 0 && alone {
			t.Errorf("alone %v: %d answers at once", alone, at)
		}
		if alone {
			late := w.settle(r, quorum.Committed)
			if i := slices.IndexFunc(late, func(a Completion) bool { return a.Single }); i < 0 || status.CodeOf(late[i].Result.Keys[0].Err) != status.ConditionFailed {
				t.Errorf("behind the commit the answers are %+v", late)
			}
		}
	}
}

// A write that the only replica rejected for lack of space is not in the log, so a later condition must not see
// it.
func TestDiskFullRollsBackKeyIndex(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	for _, fate := range []quorum.AppendOutcome{quorum.Rejected, quorum.Committed} {
		change := &KeyWrite{Key: []byte("k"), Condition: keyindex.Condition{IfAbsent: true}}
		if err := r.Append(change.Append(w.Elapsed(), func(Result, error) {})); err != nil {
			t.Fatal(err)
		}
		answers := w.settle(r, fate)
		if len(answers) != 1 {
			t.Fatalf("fate %v: the answers are %+v", fate, answers)
		}
		w.tail = quorum.Tail{} // remove the rejected write, which was the first
		if code := status.CodeOf(answers[0].Err); fate == quorum.Rejected && code != status.DiskFull || fate == quorum.Committed && code != "" {
			t.Errorf("fate %v: %v", fate, answers[0].Err)
		}
	}
}

// The caller may reuse its KeyWrite at once, and the leader recycles its copy after the commit. An early
// acknowledgement must not depend on either.
func TestEarlyAckOutlivesKeyWriteMemory(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	w.topic.Settings.Ack = catalog.AckPrimary
	for n, version := range []string{"", keyindex.Version{Epoch: 1, Offset: 99}.String()} {
		number := NumberOf(producers.RandomID([16]byte{}), 1, uint64(n+1), 0)
		change := KeyWrite{Key: []byte("k"), Condition: keyindex.Condition{IfVersion: version}, Number: number}
		a := change.Append(w.Elapsed(), func(Result, error) {})
		change, *number, a.Ambiguous = KeyWrite{}, batch.Producer{}, true
		if err := r.Append(a); err != nil {
			t.Fatal(err)
		}
	}
	early := r.Completions()
	for _, late := range w.settle(r, quorum.Committed) {
		if _, err, due := late.Finish(); due {
			t.Errorf("a change is answered twice, with %v", err)
		}
	}
	if len(early) != 2 {
		t.Fatalf("%d early answers", len(early))
	}
	_, made, _ := early[0].Finish()
	if _, refused, _ := early[1].Finish(); made != nil || status.CodeOf(refused) != status.ConditionFailed {
		t.Errorf("the changes are told %v and %v", made, refused)
	}
}
