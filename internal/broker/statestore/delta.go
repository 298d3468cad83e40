package statestore

import (
	"encoding/binary"
	"math/bits"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/status"
)

const (
	// blockBytes is the length of the pieces of a base that are indexed. Shorter matches are not found.
	blockBytes = 16
	// maxStateBytes limits the state that a delta may produce. No larger one fits into a store.
	maxStateBytes = 8 << 20
)

// Base is an earlier state of a group or queue, indexed so that later states can be encoded as differences from it.
// It works on bytes and so does not depend on the state's format.
type Base struct {
	state []byte
	// blocks maps the hash of each aligned block to one more than its offset. The first block with a hash wins,
	// because in repetitive data it starts the longest match.
	blocks []uint32
	shift  int
}

// NewBase indexes a state, and keeps a reference to it.
func NewBase(state []byte) *Base {
	width := bits.Len(uint(2 * len(state) / blockBytes))
	b := &Base{state: state, blocks: make([]uint32, 1<<width), shift: 64 - width}
	for at := 0; at+blockBytes <= len(state); at += blockBytes {
		if slot := b.slot(state[at:]); *slot == 0 {
			*slot = uint32(at + 1)
		}
	}
	return b
}

func (b *Base) slot(block []byte) *uint32 {
	const multiplier = 0x9e3779b97f4a7c15
	hash := (binary.LittleEndian.Uint64(block)*multiplier ^ binary.LittleEndian.Uint64(block[8:])) * multiplier
	return &b.blocks[hash>>b.shift]
}

// AppendDelta appends to out the instructions that ApplyDelta needs to build state from the base.
func (b *Base) AppendDelta(out, state []byte) []byte {
	literal := 0 // start of the bytes that are not encoded yet
	for at := 0; at+blockBytes <= len(state); {
		from, n := int(*b.slot(state[at:]))-1, 0
		if from >= 0 {
			n = commonPrefix(b.state[from:], state[at:])
		}
		if n < blockBytes {
			at++
			continue
		}
		for at > literal && from > 0 && state[at-1] == b.state[from-1] {
			at, from, n = at-1, from-1, n+1
		}
		out = appendInstruction(out, state[literal:at], from, n)
		at += n
		literal = at
	}
	return appendInstruction(out, state[literal:], 0, 0)
}

func appendInstruction(out, literal []byte, from, n int) []byte {
	out = append(binary.AppendUvarint(out, uint64(len(literal))), literal...)
	return binary.AppendUvarint(binary.AppendUvarint(out, uint64(from)), uint64(n))
}

func commonPrefix(a, b []byte) (n int) {
	most := min(len(a), len(b))
	for n+8 <= most && binary.LittleEndian.Uint64(a[n:]) == binary.LittleEndian.Uint64(b[n:]) {
		n += 8
	}
	for n < most && a[n] == b[n] {
		n++
	}
	return n
}

// ApplyDelta returns the state that a result of Base.AppendDelta describes.
func ApplyDelta(base, delta []byte) ([]byte, error) {
	state := make([]byte, 0, len(base))
	for in := (varint.Scanner{Rest: delta}); len(in.Rest) > 0; {
		state = append(state, in.Take(in.Uvarint())...)
		from, n := in.Uvarint(), in.Uvarint()
		if in.Bad || from > uint64(len(base)) || n > uint64(len(base))-from || len(state)+int(n) > maxStateBytes {
			return nil, status.New(status.DataCorrupt, "the stored changes of a group or queue do not match its stored base state")
		}
		state = append(state, base[from:from+n]...)
	}
	return state, nil
}
