package outbox

import (
	"math"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

var (
	lowerHalf = keyspace.KeyRange{Last: math.MaxInt64}
	upperHalf = keyspace.KeyRange{First: math.MaxInt64 + 1, Last: math.MaxUint64}
)

func effectAt(offset ident.Offset) ID { return ID{Version: version(1, offset)} }

// checkLast checks the last applied effect of the test's store at a position.
func checkLast(t *testing.T, a *Applied, at ident.Position, want ident.Offset) {
	t.Helper()
	if source := SourceOf(testStore); !a.Has(source, at, effectAt(want)) || a.Has(source, at, effectAt(want+1)) {
		t.Errorf("last applied effect at position %x is not %d: %+v", at, want, a.sources)
	}
}

func TestMergeKeepsLastIDOfEachHalf(t *testing.T) {
	var parent Applied
	source := SourceOf(testStore)
	parent.Replay(&Mark{Source: source, KeyRange: keyspace.Full(), ID: effectAt(3), Held: true})
	lower, upper := parent.Child(lowerHalf), parent.Child(upperHalf)
	checkLast(t, &lower, lowerHalf.Last, 3)
	checkLast(t, &upper, upperHalf.First, 3)
	lower.Replay(&Mark{Source: source, KeyRange: lowerHalf, ID: effectAt(9), Held: true})
	upper.Replay(&Mark{Source: source, KeyRange: upperHalf, ID: effectAt(5), Held: true})

	merged := Merge(&lower, &upper)
	checkLast(t, &merged, lowerHalf.Last, 9)
	checkLast(t, &merged, upperHalf.First, 5)
	for offset, want := range map[ident.Offset]bool{3: true, 4: false, 5: true, 9: true} {
		if got := merged.Held(source, effectAt(offset)); got != want {
			t.Errorf("Held(%d) = %v, want %v", offset, got, want)
		}
	}
	if merged.Has(SourceOf(ident.TopicID{7}), 0, effectAt(1)) {
		t.Error("an effect of another state store counts as applied")
	}

	merged.Replay(&Mark{Source: source, KeyRange: keyspace.Full(), ID: effectAt(7)})
	checkLast(t, &merged, lowerHalf.Last, 9)
	checkLast(t, &merged, upperHalf.First, 7)
	merged.Replay(&Mark{Source: source, KeyRange: keyspace.Full(), ID: effectAt(10), Decided: 10})
	if p := merged.sources[source]; len(p.spans) != 1 || len(p.held) != 0 {
		t.Errorf("progress did not shrink after a delivery to the whole range: %+v", p)
	}
}

func TestDiscardRollsBackUncommittedMarks(t *testing.T) {
	var a Applied
	advance := func(effect, offset, committed ident.Offset) {
		a.Advance(&Mark{Source: SourceOf(testStore), KeyRange: keyspace.Full(), ID: effectAt(effect), Held: true}, offset, committed)
	}
	advance(1, 100, 100)
	if a.Discard(100); !a.Empty() {
		t.Fatalf("state after discarding everything: %+v", a.sources)
	}
	advance(1, 100, 100)
	advance(2, 101, 101)
	advance(3, 102, 101)
	if len(a.undo) != 2 {
		t.Errorf("%d changes can be undone, want the 2 uncommitted ones", len(a.undo))
	}
	a.Discard(101)
	checkLast(t, &a, 0, 1)
	if source := SourceOf(testStore); !a.Held(source, effectAt(1)) || a.Held(source, effectAt(2)) {
		t.Errorf("held conditions after the rollback: %v", a.sources[source].held)
	}
}
