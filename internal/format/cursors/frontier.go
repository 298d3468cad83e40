package cursors

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// ErrAhead means that a cursor refers to a range that is newer than the caller's copy of the topic's metadata.
// Either that copy is stale or the cursor is invalid. The wrapping error names the range.
var ErrAhead = errors.New("cursor is newer than the known topic metadata")

// Range holds the metadata of a range that determines the reading order.
type Range struct {
	ID       ident.RangeID
	KeyRange keyspace.KeyRange
	// First is the epoch of the range's first record, or the epoch that it will have if the range is still
	// empty.
	First ident.Epoch
	// Start is the first retained offset, and StartEpoch is its epoch.
	Start      ident.Offset
	StartEpoch ident.Epoch
	// StartHidden is the number of internal records before Start.
	StartHidden uint64
	// End is the offset after the last record of a sealed range.
	End    ident.Offset
	Sealed bool
	// Children lists the ranges that replaced a sealed range, in key order.
	Children []ident.RangeID
}

// Graph is the split and merge history of one topic: the ranges that the catalog still lists, sorted by ID. The
// successive ranges that have held any given key have increasing IDs.
type Graph struct {
	Ranges []Range
	// Next is greater than the ID of every range that has ever existed.
	Next ident.RangeID
}

// Find returns the range with the given ID.
func (g *Graph) Find(id ident.RangeID) (*Range, bool) {
	i, ok := slices.BinarySearchFunc(g.Ranges, id, func(r Range, id ident.RangeID) int { return cmp.Compare(r.ID, id) })
	if !ok {
		return nil, false
	}
	return &g.Ranges[i], true
}

// Start returns the cursor before the topic's first retained record.
func (g *Graph) Start(topic ident.TopicID) Cursor {
	return Cursor{Topic: topic, Entries: join(g.earliest(keyspace.Full(), 0, func(r *Range) Place {
		return Place{r.ID, r.StartEpoch, r.Start, r.StartHidden}
	}))}
}

// beginning returns the log location of a reader that has finished r's ancestors and has read nothing of r.
func (r *Range) beginning() Place { return Place{r.ID, r.First, 0, 0} }

// earliest returns cursor entries that map each part of keyRange to the oldest range that covers it. It
// considers only ranges whose ID is greater than the given one.
func (g *Graph) earliest(keyRange keyspace.KeyRange, after ident.RangeID, place func(*Range) Place) []Entry {
	var entries []Entry
	left := []keyspace.KeyRange{keyRange} // key ranges not yet mapped to one of the topic's ranges, in order
	for i := range g.Ranges {
		r := &g.Ranges[i]
		if r.ID <= after {
			continue
		}
		rest := left[:0:0]
		for _, b := range left {
			both, ok := b.Intersect(r.KeyRange)
			if !ok {
				rest = append(rest, b)
				continue
			}
			entries = append(entries, Entry{both, place(r)})
			rest = append(rest, b.Without(both)...)
		}
		if left = rest; len(left) == 0 {
			break
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	return entries
}

// Behind reports whether this copy of the topic's split and merge history is too old for the cursor, because
// the cursor refers to a newer range.
func (g *Graph) Behind(c Cursor) bool {
	return slices.ContainsFunc(c.Entries, func(e Entry) bool { return e.Place.Range >= g.Next })
}

// Frontier is a cursor that has been brought up to date with the topic's splits and merges. Each of its entries
// points into a range that the catalog still lists, none is at the end of a sealed range, and adjacent entries
// at the same log location are merged.
type Frontier struct {
	Cursor
	// Forgotten is set if the cursor pointed into an old range that the catalog has since dropped, so an
	// unknown number of records may have been skipped.
	Forgotten bool
}

// Normalize advances a cursor to where reading continues. An entry at the end of a sealed range moves to the
// range's children. An entry in a range that the catalog has dropped moves to the oldest remaining ranges that
// hold its keys. Normalize is idempotent and does not retain c.
func (g *Graph) Normalize(c Cursor) (Frontier, error) {
	f := Frontier{Cursor: Cursor{Topic: c.Topic, Entries: join(slices.Clone(c.Entries)), Gaps: slices.Clone(c.Gaps)}}
	for {
		next, moved, err := g.step(&f)
		if err != nil {
			return Frontier{}, err
		}
		if !moved {
			return f, nil
		}
		slices.SortFunc(next, func(a, b Entry) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
		f.Entries = join(next)
	}
}

// step moves each cursor entry whose range is finished, or has been dropped from the catalog, on to the next
// ranges that hold its keys.
func (g *Graph) step(f *Frontier) (next []Entry, moved bool, err error) {
	for i, e := range f.Entries {
		r, ok := g.Find(e.Place.Range)
		var to []Entry
		switch {
		case e.Unassigned():
			if moved {
				next = append(next, e)
			}
			continue
		case !ok && e.Place.Range >= g.Next:
			return nil, false, fmt.Errorf("%w: range %v", ErrAhead, e.Place.Range)
		case !ok:
			f.Forgotten = true
			to = g.earliest(e.KeyRange, e.Place.Range, (*Range).beginning)
		case r.Sealed && e.Place.Offset >= r.End:
			if to, err = g.children(r, e.KeyRange); err != nil {
				return nil, false, err
			}
		default:
			if moved {
				next = append(next, e)
			}
			continue
		}
		if !moved {
			next, moved = append(next, f.Entries[:i]...), true
		}
		next = append(next, to...)
	}
	return next, moved, nil
}

// children returns the cursor entries with which a reader continues after it has finished the sealed range r.
// They point to the start of r's child ranges, and cover only the given key range.
func (g *Graph) children(r *Range, keyRange keyspace.KeyRange) ([]Entry, error) {
	var entries []Entry
	for _, id := range r.Children {
		child, ok := g.Find(id)
		if !ok {
			return nil, fmt.Errorf("child range %v of range %v is missing from the topic", id, r.ID)
		}
		if both, ok := keyRange.Intersect(child.KeyRange); ok {
			entries = append(entries, Entry{both, child.beginning()})
		}
	}
	return entries, nil
}
