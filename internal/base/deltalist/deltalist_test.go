package deltalist

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
)

type pair struct{ key, value int64 }

func (p pair) Compare(q pair) int { return cmp.Compare(p.key, q.key) }

func (p pair) AppendAfter(b []byte, prev pair) []byte {
	return binary.AppendVarint(binary.AppendVarint(b, p.key-prev.key), p.value)
}

func check(t *testing.T, l List[pair], want []pair) {
	t.Helper()
	var encoded []byte
	prev := pair{key: -7}
	for _, p := range want {
		encoded, prev = p.AppendAfter(encoded, prev), p
	}
	first, ok := l.First()
	if got := slices.Collect(l.All()); !slices.Equal(got, want) || l.Len() != len(want) || ok != (len(want) > 0) || ok && first != want[0] {
		t.Fatalf("the list has %d items, %v, want %v", l.Len(), got, want)
	}
	if got := l.Append(nil, pair{key: -7}); !bytes.Equal(got, encoded) {
		t.Fatalf("encoded as %x, want %x", got, encoded)
	}
}

func TestListMatchesSortedSliceAndIsImmutable(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var l List[pair]
	var model []pair
	for range 3000 {
		before, was := l, slices.Clone(model)
		x := pair{r.Int64N(600), r.Int64N(1000)}
		i, found := slices.BinarySearchFunc(model, x, pair.Compare)
		if got, ok := l.Find(x); ok != found || ok && got != model[i] {
			t.Fatalf("Find(%v) = %v, %v", x, got, ok)
		}
		below, rest := l.Split(x)
		check(t, below, model[:i])
		check(t, rest, model[i:])
		if found {
			model = slices.Delete(model, i, i+1)
		}
		switch n := r.IntN(400); {
		case n == 0:
			l, model = rest, was[i:]
		case n == 1:
			l = Of(slices.Clone(model))
		case n < 100:
			l = l.Without(x)
		default:
			l, model = l.With(x), slices.Insert(model, i, x)
		}
		check(t, l, model)
		check(t, before, was)
		model = slices.Clone(model)
	}
}
