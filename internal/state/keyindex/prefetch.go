package keyindex

import (
	"bytes"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// PrefetchKeys is how many keys are prefetched at a time.
const PrefetchKeys = 16

const (
	// smallTable is the number of keys below which a table fits into the CPU cache, so that caching lookup
	// results gains nothing.
	smallTable = 2048
	hintCount  = 2048
)

// hint caches where a key was last found, so that the next lookup can skip the search. It may be stale or
// belong to another key, and must always be verified.
type hint struct {
	check, node, leaf uint16
	cell              uint8
}

func checkOf(at ident.Position) uint16 { return uint16(at / hintCount) }

// enableHints allocates the cache of recent lookup results once the table is large enough to benefit, and
// reports whether that cache is in use.
func (t *Table) enableHints() bool {
	if t.hints == nil && t.len >= smallTable {
		t.hints = new([hintCount]hint)
	}
	return t.hints != nil
}

// hinted returns the tree leaf, and the index within it, at which a key with the given hash was last found. The
// leaf is nil if no location is cached.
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

// Prefetch loads the memory needed to look up the given keys into the CPU cache, for at most PrefetchKeys keys.
// A lookup has three dependent cache misses. Performing each step for all keys at once makes the misses
// overlap.
func (x *Index) Prefetch(count int, keyOf func(int) []byte) {
	t := x.table
	if count < 2 || !t.enableHints() {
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

// keepLoads prevents the compiler from eliminating the loads that compute its argument.
//
//go:noinline
func keepLoads(byte) {}
