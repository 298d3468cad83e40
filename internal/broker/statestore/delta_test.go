package statestore

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestGoldenDelta(t *testing.T) {
	if got, err := ApplyDelta([]byte("abcdef"), []byte{1, 'x', 2, 3, 1, 'y', 0, 0}); err != nil || string(got) != "xcdey" {
		t.Errorf("got %q, %v", got, err)
	}
	for _, delta := range [][]byte{{2, 'x'}, {0, 7, 0}, {0, 2, 5}} {
		if got, err := ApplyDelta([]byte("abcdef"), delta); err == nil {
			t.Errorf("invalid delta %x gives %q", delta, got)
		}
	}
}

func TestDeltaSizeFollowsNumberOfEdits(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	rng, random := rand.New(source), make([]byte, 60_000)
	_, _ = source.Read(random)
	for _, original := range [][]byte{random, bytes.Repeat([]byte{0, 0, 32}, 20_000)} {
		base, state := NewBase(original), slices.Clone(original)
		for edits := 1; edits <= 20; edits++ {
			at := rng.IntN(len(state) - 8)
			state = slices.Replace(state, at, at+rng.IntN(9), random[:rng.IntN(4)]...)
			delta := base.AppendDelta(nil, state)
			if got, err := ApplyDelta(original, delta); err != nil || !bytes.Equal(got, state) || len(delta) > 32*edits {
				t.Fatalf("after %d edits: delta of %d bytes, restores the state = %v, %v", edits, len(delta), bytes.Equal(got, state), err)
			}
		}
	}
}

func FuzzDelta(f *testing.F) {
	f.Add([]byte{}, []byte{})
	f.Add([]byte("a base that is longer than two blocks of bytes"), []byte("the base that is longer than two blocks, changed"))
	f.Fuzz(func(t *testing.T, base, state []byte) {
		_, _ = ApplyDelta(base, state) // arbitrary bytes must not cause a panic
		if got, err := ApplyDelta(base, NewBase(base).AppendDelta(nil, state)); err != nil || !bytes.Equal(got, state) {
			t.Errorf("got %x, %v", got, err)
		}
	})
}
