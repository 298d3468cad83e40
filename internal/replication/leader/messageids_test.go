package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
)

// appendIDs appends records with the message IDs in [from, to), and returns the result of the last batch.
func appendIDs(t *testing.T, r *Leader, w *fakeEnv, from, to int) (last Result) {
	t.Helper()
	for from < to {
		b := batch.NewBuilder(batch.Options{})
		for ; from < to && b.Count() < batch.MaxRecords; from++ {
			if err := b.Add(&batch.Record{Headers: []record.Header{record.MessageID(fmt.Sprint(from))}}); err != nil {
				t.Fatal(err)
			}
		}
		a, err := Accept(w.topic, false, b.Finish(), w.Elapsed(), func(Result, error) {})
		if err == nil {
			err = r.Append(a)
		}
		got := w.settle(r, quorum.Committed)
		if err != nil || len(got) != 1 || got[0].Err != nil {
			t.Fatalf("append: %v, %+v", err, got)
		}
		last = got[0].Result
	}
	return last
}

func TestRecoverySkipsInterruptedSnapshots(t *testing.T) {
	const ids = 120_000 // enough for three snapshot parts
	r, w := serve(t, catalog.Log)
	produce(t, r, w, 1, []byte("key"))
	w.settle(r, quorum.Committed)
	appendIDs(t, r, w, 0, ids)
	for range 2 {
		if err := r.writeSnapshot(r.LogTime()); err != nil {
			t.Fatal(err)
		}
		w.batches = w.batches[:len(w.batches)-1] // a crash loses the last part
		x := r.Recovery(w.topic, segments{w}, nil)
		state, err := x.Producers()
		if err != nil || state.Messages() != ids || state.Len() != 1 {
			t.Fatalf("recovered %d IDs and %d producers: %v", state.Messages(), state.Len(), err)
		}
	}
}

func TestResultReportsEvictedIDs(t *testing.T) {
	r, w := serve(t, catalog.Log)
	if res := appendIDs(t, r, w, 0, producers.MaxMessages); res.ShortWindow != 0 {
		t.Fatalf("a short window of %v before any ID was evicted", res.ShortWindow)
	}
	if res := appendIDs(t, r, w, 0, 1); !res.Duplicate {
		t.Fatal("the oldest ID of a full table is not a duplicate")
	}
	w.wallTime += 30e6
	if res := appendIDs(t, r, w, -1, 0); res.ShortWindow != 30*time.Second {
		t.Errorf("the write that evicts an ID is told of a window of %v, want 30s", res.ShortWindow)
	}
}

func TestIdleRangeReleasesExpiredIDs(t *testing.T) {
	r, w := serve(t, catalog.Log)
	appendIDs(t, r, w, 0, 100)
	for again := r.Shrink(); again != 0; again = r.Shrink() {
		w.wallTime = again
	}
	if n := r.producers.Messages(); n != 0 || w.wallTime < 120e6 {
		t.Errorf("%d IDs remain at %d µs", n, w.wallTime)
	}
}
