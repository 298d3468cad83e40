package keytable

import (
	"bytes"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
)

// PrefetchKeys is how many keys are prefetched at a time.
const PrefetchKeys = 16

const (
	// smallTable is how many keys stay in the processor's cache by themselves.
	smallTable = 2048
	hintCount  = 2048
)

// hint is where a key stood when it was prefetched or read, which spares its next look-ups the search. It may be wrong in any way.
type hint struct {
	check, node, leaf uint16
	cell              uint8
}

func checkOf(at ident.Position) uint16 { return uint16(at / hintCount) }

// takesHints says whether the table is large enough to gain by them, and sees to their memory.
func (t *Table) takesHints() bool {
	if t.hints == nil && t.len >= smallTable {
		t.hints = new([hintCount]hint)
	}
	return t.hints != nil
}

// hinted gives a cell of the table that may be that of a position, or a nil leaf.
func (t *Table) hinted(at ident.Position) (*leaf, int) {
	if l := t.hintedLeaf(at); l != nil {
		if cell := int(t.hints[at%hintCount].cell); cell < len(l.cells) {
			return l, cell
		}
	}
	return nil, 0
}

func (t *Table) hintedLeaf(at ident.Position) *leaf {
	if t.hints == nil {
		return nil
	}
	h := t.hints[at%hintCount]
	if h.check != checkOf(at) || int(h.node) >= len(t.nodes) || int(h.leaf) >= len(t.nodes[h.node].leaves) {
		return nil
	}
	return t.nodes[h.node].leaves[h.leaf]
}

// Prefetch brings what the look-ups of the first PrefetchKeys of some keys will read into the processor's cache. A look-up waits for
// memory three times in a row. Here each of those steps is done for all keys, so that their waits overlap.
func (x *Index) Prefetch(count int, keyOf func(int) []byte) {
	t := x.table
	if count < 2 || !t.takesHints() {
		return
	}
	var hints [PrefetchKeys]*hint
	var tags [PrefetchKeys]byte
	var leaves [PrefetchKeys]*leaf
	var cells [PrefetchKeys]int
	var starts, ends [PrefetchKeys]uint32
	var sum byte
	found := leaves[:min(count, PrefetchKeys)]
	for i := range found {
		key := keyOf(i)
		at := keyspace.PositionOf(key)
		hints[i], tags[i] = &t.hints[at%hintCount], byte(at)
		if leaves[i] = t.hintedLeaf(at); leaves[i] == nil {
			n, l := t.seek(key)
			*hints[i], leaves[i] = hint{check: checkOf(at), node: uint16(n), leaf: uint16(l)}, t.nodes[n].leaves[l]
		}
	}
	for _, l := range found {
		sum += l.tags[0] + byte(len(l.cells))
	}
	for i, l := range found {
		cells[i] = bytes.IndexByte(l.tags[:len(l.cells)], tags[i])
		hints[i].cell = uint8(cells[i])
	}
	for i, l := range found {
		if c := cells[i]; c >= 0 {
			starts[i], ends[i] = l.cells[max(c-1, 0)].keyEnd*uint32(min(c, 1)), l.cells[c].keyEnd
		}
	}
	for i, l := range found {
		if ends[i] > starts[i] {
			sum += l.keys[starts[i]] + l.keys[ends[i]-1]
		}
	}
	keepLoads(sum)
}

// keepLoads keeps the compiler from dropping what its argument is made of.
//
//go:noinline
func keepLoads(byte) {}
