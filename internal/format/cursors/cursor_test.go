package cursors

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

var topic = ident.TopicID{0xca, 0xfe, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

// tile returns a cursor whose key ranges are divided at the given ascending bounds.
func tile(bounds []ident.Position, place func(i int) Place) Cursor {
	c := Cursor{Topic: topic}
	first := ident.Position(0)
	for i := range len(bounds) + 1 {
		last := ^ident.Position(0)
		if i < len(bounds) {
			last = bounds[i] - 1
		}
		c.Entries = append(c.Entries, Entry{KeyRange: keyspace.KeyRange{First: first, Last: last}, Place: place(i)})
		first = last + 1
	}
	return c
}

// halves returns the bounds of n equal key ranges. n must be a power of two.
func halves(n int) []ident.Position {
	var bounds []ident.Position
	for i := 1; i < n; i++ {
		bounds = append(bounds, ident.Position(i)*(^ident.Position(0)/ident.Position(n)+1))
	}
	return bounds
}

func golden() Cursor {
	return tile([]ident.Position{1 << 62, 1 << 63, 1<<63 + 12345}, func(i int) Place {
		return []Place{
			{Range: 7, Epoch: 1, Offset: 1_000_000, Hidden: 12},
			{Range: 8, Epoch: 2, Offset: 999_000, Hidden: 11},
			{Range: 5, Epoch: 2, Offset: 0},
			{Range: 1 << 40, Epoch: ^ident.Epoch(0), Offset: ^ident.Offset(0), Hidden: 1 << 40},
		}[i]
	})
}

// goldenGaps returns the golden cursor with gaps added.
func goldenGaps() Cursor {
	c := golden()
	c.Gaps = []Gap{
		{KeyRange: keyspace.Full(), To: 7, ToEpoch: 1, ToOffset: 900_000},
		{KeyRange: keyspace.KeyRange{First: 1 << 62, Last: 1<<63 - 1}, Epoch: 1, Offset: 950_000, To: 8, ToEpoch: 2, ToOffset: 12},
	}
	return c
}

// goldenBefore returns the golden cursor without the fields that version 1 lacks.
func goldenBefore() Cursor {
	c := golden()
	for i := range c.Entries {
		c.Entries[i].Place.Hidden = 0
	}
	return c
}

func drawGap(t *rapid.T) Gap {
	a, b := rapid.Uint64().Draw(t, "first"), rapid.Uint64().Draw(t, "last")
	return Gap{
		KeyRange: keyspace.KeyRange{First: ident.Position(min(a, b)), Last: ident.Position(max(a, b))},
		Epoch:    ident.Epoch(rapid.Uint64().Draw(t, "epoch")), Offset: ident.Offset(rapid.Uint64().Draw(t, "offset")),
		To:      ident.RangeID(rapid.Uint64Min(1).Draw(t, "to")),
		ToEpoch: ident.Epoch(rapid.Uint64().Draw(t, "epoch")), ToOffset: ident.Offset(rapid.Uint64().Draw(t, "offset")),
	}
}

func drawCursor(t *rapid.T) Cursor {
	bound := rapid.OneOf(
		rapid.Uint64Min(1),
		rapid.Custom(func(t *rapid.T) uint64 { return rapid.Uint64Range(1, 255).Draw(t, "eighth") << 56 }),
	)
	bounds := rapid.SliceOfNDistinct(bound, 0, 20, rapid.ID[uint64]).Draw(t, "bounds")
	slices.Sort(bounds)
	positions := make([]ident.Position, len(bounds))
	for i, b := range bounds {
		positions[i] = ident.Position(b)
	}
	c := tile(positions, func(int) Place {
		p := Place{
			Range:  ident.RangeID(rapid.Uint64Min(1).Draw(t, "range")),
			Epoch:  ident.Epoch(rapid.Uint64().Draw(t, "epoch")),
			Offset: ident.Offset(rapid.Uint64().Draw(t, "offset")),
		}
		p.Hidden = rapid.Uint64Max(uint64(p.Offset)).Draw(t, "hidden")
		return p
	})
	copy(c.Topic[:], rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "topic"))
	for range rapid.IntRange(0, 3).Draw(t, "gaps") {
		c.Gaps = append(c.Gaps, drawGap(t))
	}
	return c
}

func TestCheckRejectsNonContiguousKeyRanges(t *testing.T) {
	quarter := ident.Position(1) << 62
	for name, change := range map[string]func(*Cursor){
		"none":               func(c *Cursor) { c.Entries = nil },
		"a hole":             func(c *Cursor) { c.Entries[1].KeyRange.First++ },
		"an overlap":         func(c *Cursor) { c.Entries[1].KeyRange.First-- },
		"a missing first":    func(c *Cursor) { c.Entries = c.Entries[1:] },
		"a missing last":     func(c *Cursor) { c.Entries = c.Entries[:3] },
		"another order":      func(c *Cursor) { c.Entries[0], c.Entries[1] = c.Entries[1], c.Entries[0] },
		"an empty key range": func(c *Cursor) { c.Entries[1].KeyRange.Last = quarter - 1 },
		"one too many": func(c *Cursor) {
			c.Entries = append(c.Entries, Entry{KeyRange: keyspace.Full(), Place: Place{Range: 1}})
		},
		"a place of no range":         func(c *Cursor) { c.Entries[2].Place = Place{Offset: 1} },
		"two key ranges of no reader": func(c *Cursor) { c.Entries[2].Place, c.Entries[3].Place = Place{}, Place{} },
	} {
		c := tile(halves(4), func(int) Place { return Place{Range: 1} })
		change(&c)
		if err := c.Check(); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
