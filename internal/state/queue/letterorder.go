package queue

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// LetterRef is the position of a dead letter in time order. The location breaks ties.
type LetterRef struct {
	Died  ident.Timestamp
	Place keyindex.Place
}

// LetterWindow selects, from dead letters that are added in any order, the first ones in time order after a position. Its
// memory is limited by its size.
type LetterWindow struct {
	newestFirst bool
	size        int
	// after is nil at the start of the listing.
	after *LetterRef
	// refs is sorted after Finish. end is nil unless letters were left out, and then the last one that was not.
	refs []LetterRef
	end  *LetterRef
}

// NewLetterWindow returns an empty window for at most size letters. after is nil at the start of a listing.
func NewLetterWindow(newestFirst bool, after *LetterRef, size int) *LetterWindow {
	return &LetterWindow{newestFirst: newestFirst, after: after, size: size}
}

func (w *LetterWindow) compare(a, b LetterRef) int {
	if w.newestFirst {
		a, b = b, a
	}
	if a.Died != b.Died {
		return cmp.Compare(a.Died, b.Died)
	}
	return comparePlaces(a.Place, b.Place)
}

// Wants reports whether Add would keep r, at least for now.
func (w *LetterWindow) Wants(r LetterRef) bool {
	return (w.after == nil || w.compare(r, *w.after) > 0) && (w.end == nil || w.compare(r, *w.end) < 0)
}

// Add adds a letter for which Wants holds.
func (w *LetterWindow) Add(r LetterRef) {
	if w.refs = append(w.refs, r); len(w.refs) >= 2*w.size {
		w.truncate()
	}
}

func (w *LetterWindow) truncate() {
	if slices.SortFunc(w.refs, w.compare); len(w.refs) > w.size {
		w.refs, w.end = w.refs[:w.size], new(w.refs[w.size-1])
	}
}

// Finish sorts the window, after all letters have been offered to it.
func (w *LetterWindow) Finish() {
	w.truncate()
	w.refs = slices.Clone(w.refs) // drop the spare capacity
}

// Covers reports whether the window can continue a listing from the given position, which is nil at the start.
func (w *LetterWindow) Covers(after *LetterRef) bool {
	if after == nil {
		return w.after == nil
	}
	return (w.after == nil || w.compare(*after, *w.after) >= 0) && (w.end == nil || w.compare(*after, *w.end) < 0)
}

// After returns the letters of a finished window that follow a position that it covers. It reports whether further letters
// follow the window.
func (w *LetterWindow) After(after *LetterRef) (refs []LetterRef, more bool) {
	if after == nil {
		return w.refs, w.end != nil
	}
	i, found := slices.BinarySearchFunc(w.refs, *after, w.compare)
	if found {
		i++
	}
	return w.refs[i:], w.end != nil
}
