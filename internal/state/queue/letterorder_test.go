package queue

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestWindowsListEachLetterOnceInTimeOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var stored, listed []LetterRef
		for i, died := range rapid.SliceOfN(rapid.Int64Range(0, 9), 0, 40).Draw(t, "times") {
			stored = append(stored, LetterRef{ident.Timestamp(died), keyindex.Place{Range: 1, Offset: ident.Offset(i)}})
		}
		newest, size := rapid.Bool().Draw(t, "newest"), rapid.IntRange(1, 8).Draw(t, "size")
		var w *LetterWindow
		var after *LetterRef
		for more := true; more; {
			if w == nil || !w.Covers(after) || rapid.Bool().Draw(t, "lost") {
				w = NewLetterWindow(newest, after, size)
				for _, r := range stored {
					if w.Wants(r) {
						w.Add(r)
					}
					if len(w.refs) >= 2*size {
						t.Fatalf("a window of %d holds %d letters", size, len(w.refs))
					}
				}
				w.Finish()
			}
			refs, further := w.After(after)
			page := refs[:min(len(refs), rapid.IntRange(1, 5).Draw(t, "limit"))]
			if listed, more = append(listed, page...), further || len(page) < len(refs); more {
				after = &page[len(page)-1]
			}
		}
		slices.SortStableFunc(stored, func(a, b LetterRef) int { return int(a.Died - b.Died) })
		if newest {
			slices.Reverse(stored)
		}
		if !slices.Equal(listed, stored) {
			t.Fatalf("listed %v, want %v", listed, stored)
		}
	})
}
