package cursors

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestTrackerMovesEntriesOfLastDelivery(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var tr Tracker
		for range rapid.IntRange(1, 4).Draw(t, "deliveries") {
			c := drawCursor(t)
			tr.Jump(c.Encode())
			for range rapid.IntRange(0, 10).Draw(t, "records") {
				i := rapid.IntRange(0, len(c.Entries)-1).Draw(t, "entry")
				p := &c.Entries[i].Place
				p.Epoch = ident.Epoch(rapid.Uint64().Draw(t, "epoch"))
				p.Offset = ident.Offset(rapid.Uint64().Draw(t, "next"))
				p.Hidden = rapid.Uint64Max(uint64(p.Offset)).Draw(t, "hidden")
				if !tr.Move(i, Step{p.Epoch, p.Offset, p.Hidden}) {
					t.Fatal("Move of an unbounded tracker excluded a record")
				}
				if rapid.Bool().Draw(t, "look") && tr.Token() != c.Encode() {
					t.Fatal("Token() does not match the record's cursor")
				}
			}
			if tr.Token() != c.Encode() {
				t.Fatal("Token() does not match the last record's cursor")
			}
		}
	})
}

// A client that cannot decode a newer broker's cursor rereads some records but misses none.
func TestTrackerFallsBackOnUnknownCursor(t *testing.T) {
	for _, token := range []string{"newer", golden().Encode()} {
		var tr Tracker
		tr.Jump(token)
		tr.Move(99, Step{1, 1, 0})
		if tr.Token() != token {
			t.Errorf("Token() changed from %s to %s", token, tr.Token())
		}
	}
}

func TestTrackerMoveDoesNotAllocate(t *testing.T) {
	var tr Tracker
	tr.EndAt(golden())
	tr.Jump(golden().Encode())
	next := ident.Offset(0)
	if n := testing.AllocsPerRun(100, func() {
		next++
		tr.Move(0, Step{1, next, 0})
	}); n != 0 {
		t.Fatalf("%v allocations a record", n)
	}
}

func BenchmarkTracker(b *testing.B) {
	for _, n := range []int{1, 512, 65536} {
		token := tile(halves(n), func(i int) Place {
			return Place{Range: ident.RangeID(1 + i), Epoch: 3, Offset: ident.Offset(i * 7919 % 1_000_000)}
		}).Encode()
		b.Run(fmt.Sprintf("move/%d", n), func(b *testing.B) {
			var tr Tracker
			tr.Jump(token)
			for b.Loop() {
				tr.Move(n/2, Step{1, 1, 0})
			}
		})
		b.Run(fmt.Sprintf("token/%d", n), func(b *testing.B) {
			var tr Tracker
			for b.Loop() {
				tr.Jump(token)
				tr.Move(n/2, Step{1, 1, 0})
				tr.Token()
			}
		})
	}
}
