package outbox

import (
	"cmp"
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

// progress records which effects of one state store a range has applied. Its slices are never modified, so copies of a
// progress can share them.
type progress struct {
	// spans holds the ID of the last applied effect for each part of the keyspace. The IDs differ after a merge, and
	// after deliveries that bypassed waiting effects, until a newer effect is delivered for the whole range. Positions
	// outside the range have the zero ID. spans is nil if no effect was applied.
	spans []span
	// held lists, in order, the IDs of the applied conditional effects whose conditions were true and whose outcomes
	// the relay may still request. Listing successes instead of failures means that a forgotten outcome is reported as
	// a failure (T9).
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

// Has reports whether the range has applied the given state store's effect with this ID and keyspace position.
func (a *Applied) Has(source Source, at ident.Position, id ID) bool {
	spans := a.sources[source].spans
	i, _ := slices.BinarySearchFunc(spans, at, func(s span, at ident.Position) int { return cmp.Compare(s.last, at) })
	return i < len(spans) && id.Compare(spans[i].id) <= 0
}

// Held reports whether the condition of an applied effect was true. It returns false once the outcome is forgotten.
func (a *Applied) Held(source Source, id ID) bool {
	_, found := slices.BinarySearchFunc(a.sources[source].held, id, ID.Compare)
	return found
}

// Advance records the mark of a batch that was appended at offset, and keeps the previous state for Discard. It drops
// the undo records before committed, the log's commit offset, because those batches can no longer be truncated.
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

// Child returns the state for the child range that covers keyRange after a split.
func (a *Applied) Child(keyRange keyspace.KeyRange) (child Applied) {
	inside := spansOf(keyRange, ID{Version: keyindex.Version{Epoch: math.MaxUint64, Offset: math.MaxUint64}, Index: math.MaxUint32})
	for source, p := range a.sources {
		child.set(source, progress{combine(p.spans, inside, earlier), p.held})
	}
	return child
}

// Merge returns the state of the range that results from merging two ranges. Each half keeps its own last applied IDs:
// using the higher ID for both halves would skip effects, and using the lower one would apply effects twice.
func Merge(lower, upper *Applied) Applied {
	merged := Applied{sources: maps.Clone(lower.sources)}
	for source, p := range upper.sources {
		held := slices.Concat(merged.sources[source].held, p.held)
		slices.SortFunc(held, ID.Compare)
		merged.set(source, progress{combine(merged.sources[source].spans, p.spans, later), slices.Compact(held)})
	}
	return merged
}

// with returns a copy of p that includes the mark m, without the condition outcomes that m allows it to forget.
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

// combine merges two lists of spans. At each position, the result has the ID that pick selects from the IDs of a and b
// at that position. a may be nil, but b must not be.
func combine(a, b []span, pick func(ID, ID) ID) (spans []span) {
	if a == nil {
		a = []span{{last: math.MaxUint64}}
	}
	spans = make([]span, 0, len(a)+len(b)-1)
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
