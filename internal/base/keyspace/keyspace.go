// Package keyspace hashes keys to positions in the keyspace [0, 2^64) and provides intervals of those
// positions. The key ranges of a topic's active ranges cover the keyspace exactly, without overlap. The package
// does no I/O.
package keyspace

import (
	"fmt"
	"math/bits"
	"sort"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
)

// PositionOf returns the position of a key, which is its xxh3_64 hash. The hash is part of the storage format
// and must never change.
func PositionOf(key []byte) ident.Position {
	return ident.Position(xxh3.Hash(key))
}

// Place returns the position of a key within the range that stores its record, given the key's hash (PositionOf). That is
// the hash itself, unless a Kafka producer or a topic's partitioner has chosen a range that does not contain it. Such keys are
// spread evenly over the range. Stored cursors depend on this mapping, so it must never change.
func Place(in KeyRange, hash ident.Position) ident.Position {
	if in.Contains(hash) {
		return hash
	}
	return in.First + hash%(in.Last-in.First+1)
}

// KeyRange is the closed interval of positions [First, Last]. Both ends are inclusive so that the whole
// keyspace can be represented. In a valid range, First <= Last.
type KeyRange struct {
	First, Last ident.Position
}

// Full returns the key range that covers the whole keyspace.
func Full() KeyRange { return KeyRange{0, ^ident.Position(0)} }

// Part returns the i-th of n key ranges of equal width that cover the keyspace.
func Part(i, n int) KeyRange {
	first := func(i int) ident.Position {
		at, _ := bits.Div64(uint64(i%n), 0, uint64(n)) // the end of the last part wraps to 0
		return ident.Position(at)
	}
	return KeyRange{first(i), first(i+1) - 1}
}

// Contains reports whether p is in the key range.
func (b KeyRange) Contains(p ident.Position) bool { return b.First <= p && p <= b.Last }

// Valid reports whether the key range contains at least one position.
func (b KeyRange) Valid() bool { return b.First <= b.Last }

// Intersect returns the intersection of b and c, and reports whether it is non-empty.
func (b KeyRange) Intersect(c KeyRange) (KeyRange, bool) {
	both := KeyRange{max(b.First, c.First), min(b.Last, c.Last)}
	return both, both.Valid()
}

// With returns the smallest key range that contains both b and p. An invalid b is treated as empty.
func (b KeyRange) With(p ident.Position) KeyRange {
	if !b.Valid() {
		return KeyRange{p, p}
	}
	return KeyRange{min(b.First, p), max(b.Last, p)}
}

// Without returns the key ranges that remain when a subrange is removed from b. The subrange must lie within b.
func (b KeyRange) Without(part KeyRange) []KeyRange {
	var rest []KeyRange
	if b.First < part.First {
		rest = append(rest, KeyRange{b.First, part.First - 1})
	}
	if part.Last < b.Last {
		rest = append(rest, KeyRange{part.Last + 1, b.Last})
	}
	return rest
}

// Within returns the parts of b that keyRanges cover. keyRanges must be sorted and must not overlap.
func (b KeyRange) Within(keyRanges []KeyRange) (parts []KeyRange) {
	first := sort.Search(len(keyRanges), func(i int) bool { return keyRanges[i].Last >= b.First })
	for _, x := range keyRanges[first:] {
		both, ok := b.Intersect(x)
		if !ok {
			break
		}
		parts = append(parts, both)
	}
	return parts
}

// Outside returns the parts of b that keyRanges do not cover. keyRanges must be sorted and must not overlap.
func (b KeyRange) Outside(keyRanges []KeyRange) (parts []KeyRange) {
	for _, x := range b.Within(keyRanges) {
		if b.First < x.First {
			parts = append(parts, KeyRange{b.First, x.First - 1})
		}
		if x.Last == b.Last {
			return parts
		}
		b.First = x.Last + 1
	}
	return append(parts, b)
}

// Middle returns the first position of the upper half of the key range. It returns false for a single position,
// which cannot be split.
func (b KeyRange) Middle() (p ident.Position, ok bool) {
	return b.First + (b.Last-b.First)/2 + 1, b.First < b.Last
}

func (b KeyRange) String() string {
	return fmt.Sprintf("[%016x,%016x]", uint64(b.First), uint64(b.Last))
}
