package counter

import (
	"math"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

func evaluate(t *testing.T, records ...batch.Record) ([]int64, error) {
	t.Helper()
	b := batch.NewBuilder(batch.Options{})
	for i := range records {
		if err := b.Add(&records[i]); err != nil {
			t.Fatal(err)
		}
	}
	var r batch.Reader
	if err := r.Reset(b.Finish()); err != nil {
		t.Fatal(err)
	}
	return New(ident.RangeID(1), keyspace.Full()).Evaluate(&r)
}

func delta(key string, n int64) batch.Record {
	return batch.Record{Kind: batch.Delta, Key: []byte(key), Value: AppendNumber(nil, n)}
}

// Each delta of a batch sees the earlier ones, and one overflow rejects the whole batch.
func TestBatchIsEvaluatedAtomically(t *testing.T) {
	sums, err := evaluate(t, delta("a", math.MaxInt64), delta("b", 1), delta("a", math.MinInt64))
	if err != nil || len(sums) != 3 || sums[2] != -1 {
		t.Errorf("%v, %v", sums, err)
	}
	if _, err := evaluate(t, delta("a", 1), delta("a", math.MaxInt64)); status.CodeOf(err) != status.SumOverflow {
		t.Errorf("an overflow: %v", err)
	}
}

func TestEvaluateRejectsInvalidDeltas(t *testing.T) {
	for name, r := range map[string]batch.Record{
		"a value":         {Key: []byte("a"), Value: AppendNumber(nil, 1)},
		"without a key":   {Kind: batch.Delta, Value: AppendNumber(nil, 1)},
		"without a value": {Kind: batch.Delta, Key: []byte("a")},
		"more than one":   {Kind: batch.Delta, Key: []byte("a"), Value: []byte{2, 2}},
		"a long one":      {Kind: batch.Delta, Key: []byte("a"), Value: []byte{0x82, 0}},
	} {
		if _, err := evaluate(t, r); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}
