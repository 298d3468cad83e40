package outbox

import (
	"maps"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Applied is a range's record of the effects that it has applied, for each state store (T7). It derives from the
// range's log, including the uncommitted end, and is part of the producer snapshot. Unlike a producer it never
// expires: a relay may repeat a delivery after an outage of any length. The zero value is empty.
type Applied struct {
	sources map[Source]progress
	// undo holds, in log order, what is needed to roll back the changes that may be uncommitted.
	undo []undo
}

// progress is what a range has applied for one state store. Its slices are never modified, so copies share them.
type progress struct {
	// spans divides the keyspace by last applied ID. After a merge, the two halves of a range have different ones
	// until the next delivery. Positions outside the range have the zero ID. It is nil if nothing was applied.
	spans []span
	// held lists, in order, the applied conditional effects whose conditions held and whose outcomes the relay
	// may still ask for. Remembering these, rather than the failed ones, makes a forgotten outcome a failure (T9).
	held []ID
}

// span is the last applied ID for the positions after the previous span, up to and including last.
type span struct {
	last ident.Position
	id   ID
}

type undo struct {
	offset ident.Offset
	source Source
	before progress
}

// Empty reports whether no effect was ever applied.
func (a *Applied) Empty() bool { return len(a.sources) == 0 }

// Has reports whether the effect with an ID and a position is applied.
func (a *Applied) Has(source Source, at ident.Position, id ID) bool {
	for _, s := range a.sources[source].spans {
		if at <= s.last {
			return id.Compare(s.id) <= 0
		}
	}
	return false
}

// Held reports whether the condition of an applied effect held, as far as the range remembers.
func (a *Applied) Held(source Source, id ID) bool {
	_, found := slices.BinarySearchFunc(a.sources[source].held, id, ID.Compare)
	return found
}

// Advance records the mark of a batch that was appended at an offset. The log is committed up to the other offset,
// so Discard will not be called for anything before it.
func (a *Applied) Advance(m *Mark, offset, committed ident.Offset) {
	a.undo = slices.DeleteFunc(a.undo, func(u undo) bool { return u.offset < committed })
	a.undo = append(a.undo, undo{offset, m.Source, a.sources[m.Source]})
	a.Replay(m)
}

// Replay records the mark of a committed batch.
func (a *Applied) Replay(m *Mark) { a.set(m.Source, a.sources[m.Source].with(m)) }

// Discard rolls back the marks of the batches at and after an offset, which were truncated from the log.
func (a *Applied) Discard(from ident.Offset) {
	for n := len(a.undo) - 1; n >= 0 && a.undo[n].offset >= from; n-- {
		a.set(a.undo[n].source, a.undo[n].before)
		a.undo = a.undo[:n]
	}
}

func (a *Applied) set(source Source, p progress) {
	if a.sources == nil {
		a.sources = map[Source]progress{}
	}
	if a.sources[source] = p; p.spans == nil {
		delete(a.sources, source)
	}
}

// Child returns the state of one child of a split.
func (a *Applied) Child(keyRange keyspace.KeyRange) (child Applied) {
	inside := spansOf(keyRange, ID{Version: keyindex.Version{Epoch: math.MaxUint64, Offset: math.MaxUint64}, Index: math.MaxUint32})
	for source, p := range a.sources {
		child.set(source, progress{combine(p.spans, inside, earlier), p.held})
	}
	return child
}

// Merge returns the state of the range that results from merging two ranges. Each half keeps its own last IDs: the
// higher one would lose effects, and the lower one would repeat them.
func Merge(lower, upper *Applied) Applied {
	merged := Applied{sources: maps.Clone(lower.sources)}
	for source, p := range upper.sources {
		held := slices.Concat(merged.sources[source].held, p.held)
		slices.SortFunc(held, ID.Compare)
		merged.set(source, progress{combine(merged.sources[source].spans, p.spans, later), slices.Compact(held)})
	}
	return merged
}

// with returns the progress after a mark.
func (p progress) with(m *Mark) progress {
	p.spans = combine(p.spans, spansOf(m.KeyRange, m.ID), later)
	if m.Decided > 0 {
		decided := ID{Version: keyindex.Version{Epoch: m.ID.Version.Epoch, Offset: m.Decided}}
		n, _ := slices.BinarySearchFunc(p.held, decided, ID.Compare)
		p.held = p.held[n:]
	}
	if n, found := slices.BinarySearchFunc(p.held, m.ID, ID.Compare); m.Held && !found {
		p.held = slices.Insert(slices.Clip(p.held), n, m.ID)
	}
	return p
}

// spansOf returns spans that have the given ID in a key range, and the zero ID elsewhere.
func spansOf(keyRange keyspace.KeyRange, id ID) []span {
	spans := make([]span, 0, 3)
	if keyRange.First > 0 {
		spans = append(spans, span{last: keyRange.First - 1})
	}
	if spans = append(spans, span{keyRange.Last, id}); keyRange.Last < math.MaxUint64 {
		spans = append(spans, span{last: math.MaxUint64})
	}
	return spans
}

// combine returns the spans that have, at each position, the ID that pick chooses from those of a and b. Only a may
// be nil.
func combine(a, b []span, pick func(ID, ID) ID) (spans []span) {
	if a == nil {
		a = []span{{last: math.MaxUint64}}
	}
	for len(a) > 0 {
		next := span{min(a[0].last, b[0].last), pick(a[0].id, b[0].id)}
		if n := len(spans); n > 0 && spans[n-1].id == next.id {
			spans = spans[:n-1]
		}
		spans = append(spans, next)
		if a[0].last == next.last {
			a = a[1:]
		}
		if b[0].last == next.last {
			b = b[1:]
		}
	}
	return spans
}

func later(a, b ID) ID {
	if a.Compare(b) > 0 {
		return a
	}
	return b
}

func earlier(a, b ID) ID {
	if a.Compare(b) < 0 {
		return a
	}
	return b
}
