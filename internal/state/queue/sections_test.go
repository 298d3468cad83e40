package queue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/quirelog/quire/internal/base/varint"
)

// numberSection stores *n unless it is zero.
func numberSection(tag uint64, n *uint64) section {
	return section{
		tag: tag,
		append: func(b []byte, _ *State, _ moment) []byte {
			if *n == 0 {
				return b
			}
			return binary.AppendUvarint(b, *n)
		},
		load: func(in *varint.Scanner, _ *State, _ moment) { *n = in.Uvarint() },
	}
}

func TestOnlySectionsWithContentsAreStored(t *testing.T) {
	var a, b, c uint64
	all := []section{numberSection(1, &a), numberSection(2, &b), numberSection(300, &c)}
	if got := appendSections([]byte("x"), all, nil, moment{}); string(got) != "x" {
		t.Fatalf("empty sections were stored as %x", got)
	}
	a, c = 7, 200
	stored := appendSections(nil, all, nil, moment{})
	if want := []byte{5, 1, 1, 7, 0xac, 2, 2, 0xc8, 1, 0}; !bytes.Equal(stored, want) {
		t.Fatalf("stored %x, want %x", stored, want)
	}
	a, c = 0, 0
	encoded, rest, ok := splitSections(append(stored, "rest"...))
	if err := loadSections(encoded, all, nil, moment{}); !ok || err != nil || string(rest) != "rest" || a != 7 || b != 0 || c != 200 {
		t.Errorf("loaded %d, %d, %d before %q: %v", a, b, c, rest, err)
	}
}

func TestMalformedSectionsAreRejected(t *testing.T) {
	var n uint64
	all := []section{numberSection(1, &n), numberSection(2, &n)}
	for name, encoded := range map[string][]byte{
		"unknown": {3, 1, 7}, "repeated": {1, 1, 7, 1, 1, 7}, "out of order": {2, 1, 7, 1, 1, 7}, "too long": {1, 2, 7, 7}, "too short": {1, 0},
	} {
		if err := loadSections(encoded, all, nil, moment{}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	state := example().Store(nil, 1, day)
	for _, header := range [][]byte{{5, 99, 1, 7, 0}, {5, 1, 0xff, 0x7f}} {
		if _, _, err := LoadOrRepair(append(header, state...), 1, day); !errors.Is(err, ErrCorrupt) {
			t.Errorf("a state with the header %x: %v", header, err)
		}
	}
}
