package keyspace

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

func drawKeyRange(t *rapid.T, name string) KeyRange {
	a, b := rapid.Uint64().Draw(t, name), rapid.Uint64().Draw(t, name)
	return KeyRange{ident.Position(min(a, b)), ident.Position(max(a, b))}
}

func TestKeyRangeSetOperations(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b, c := drawKeyRange(t, "b"), drawKeyRange(t, "c")
		p := ident.Position(rapid.Uint64().Draw(t, "p"))
		both, ok := b.Intersect(c)
		if (ok && both.Contains(p)) != (b.Contains(p) && c.Contains(p)) {
			t.Fatalf("intersection of %v and %v = %v, %v, inconsistent with Contains", b, c, both, ok)
		}
		if !ok {
			return
		}
		in := both.Contains(p)
		for _, rest := range b.Without(both) {
			if in = in != rest.Contains(p); !rest.Valid() {
				t.Fatalf("%v minus %v leaves invalid range %v", b, both, rest)
			}
		}
		if in != b.Contains(p) {
			t.Fatalf("%v minus %v: position %016x is missing or covered twice", b, both, uint64(p))
		}
		if with := b.With(p); !with.Contains(p) || !with.Contains(b.First) || !with.Contains(b.Last) {
			t.Fatalf("%v with %016x is %v", b, uint64(p), with)
		}
	})
}

func TestMiddleSplitsKeyRangeInHalf(t *testing.T) {
	for _, c := range []struct {
		keyRange KeyRange
		want     ident.Position
		ok       bool
	}{
		{Full(), 1 << 63, true},
		{KeyRange{4, 5}, 5, true},
		{KeyRange{7, 7}, 0, false},
		{KeyRange{^ident.Position(0) - 1, ^ident.Position(0)}, ^ident.Position(0), true},
	} {
		if p, ok := c.keyRange.Middle(); ok != c.ok || ok && p != c.want {
			t.Errorf("%v: %016x, %v", c.keyRange, uint64(p), ok)
		}
	}
	if b := (KeyRange{First: 1}).With(9); b != (KeyRange{9, 9}) {
		t.Errorf("empty range extended by 9 = %v, want only 9", b)
	}
}
