package statestore

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

var goldenValues = map[string]Value{
	"01020209":           {Term: 1, Serial: 2, State: []byte{2, 9}},
	"0102f00304050209":   {Term: 1, Serial: 2, Role: Pointer, Placement: Placement{3, 4, 5}, State: []byte{2, 9}},
	"0102f1030405f40607": {Term: 1, Serial: 2, Role: Hosted, Placement: Placement{3, 4, 5}, Base: 6, State: []byte{7}},
	"0102f20004050209":   {Term: 1, Serial: 2, Role: Leaving, Placement: Placement{0, 4, 5}, State: []byte{2, 9}},
	"0002f3030405":       {Serial: 2, Role: Deleting, Placement: Placement{3, 4, 5}, State: []byte{}},
}

func TestGoldenValues(t *testing.T) {
	for text, want := range goldenValues {
		b, _ := hex.DecodeString(text)
		if got, err := ParseValue(b); err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(want.Append(nil), b) {
			t.Errorf("%s decodes to %+v, %v; %+v encodes to %x", text, got, err, want, want.Append(nil))
		}
	}
	for _, text := range []string{"", "01", "0102f0", "0102f0000405", "0102f1400405", "0102f400"} {
		b, _ := hex.DecodeString(text)
		if got, err := ParseValue(b); err == nil {
			t.Errorf("invalid value %q decodes to %+v", text, got)
		}
	}
}

func FuzzParseValue(f *testing.F) {
	for _, v := range goldenValues {
		f.Add(v.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := ParseValue(b); err == nil && !bytes.Equal(v.Append(nil), b) {
			t.Errorf("%x encodes again as %x", b, v.Append(nil))
		}
	})
}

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
