package keytable

import (
	"bytes"

	"github.com/quirelog/quire/internal/keyspace"
)

// PrefetchKeys is how many keys are prefetched at a time.
const PrefetchKeys = 16

// Prefetch brings what the look-ups of the first PrefetchKeys of some keys will read into the processor's cache. A look-up waits for
// memory three times in a row. Here each of those steps is done for all keys, so that their waits overlap.
func (x *Index) Prefetch(count int, keyOf func(int) []byte) {
	if count < 2 {
		return
	}
	var tags [PrefetchKeys]byte
	var leaves [PrefetchKeys]*leaf
	var cells [PrefetchKeys]int
	var ends [PrefetchKeys]uint32
	var sum byte
	found := leaves[:min(count, PrefetchKeys)]
	for i := range found {
		key := keyOf(i)
		tags[i] = byte(keyspace.PositionOf(key))
		n, l := x.table.seek(key)
		leaves[i] = x.table.nodes[n].leaves[l]
	}
	for _, l := range found {
		sum += l.tags[0] + byte(len(l.cells))
	}
	for i, l := range found {
		cells[i] = bytes.IndexByte(l.tags[:len(l.cells)], tags[i])
	}
	for i, l := range found {
		if c := cells[i]; c >= 0 {
			ends[i] = l.cells[c].keyEnd
			sum += byte(l.cells[max(c-1, 0)].keyEnd)
		}
	}
	for i, l := range found {
		if ends[i] > 0 {
			sum += l.keys[ends[i]-1]
		}
	}
	keepLoads(sum)
}

// keepLoads keeps the compiler from dropping what its argument is made of.
//
//go:noinline
func keepLoads(byte) {}
