package rewriteplan

import (
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// MovedKeys holds the keys that an added partition has taken over, and that still have a value in the partitions from which it was split.
// Native readers get those values first, so the added partition must keep the keys' tombstones. It cannot remove the values instead, since a
// Kafka producer may use one key in several partitions.
//
// It has a fixed size, and takes a few other keys for moved ones. A nil MovedKeys is empty.
type MovedKeys struct {
	// Sources has the ranges whose records must be added.
	Sources []*catalog.Range
	keys    keyspace.KeyRange
	bits    []byte
}

// newMovedKeys returns an empty set for a partition, or nil if it was not added.
func newMovedKeys(t *catalog.Topic, active *catalog.Range, memory int64) *MovedKeys {
	first := t.Chain(active)[0]
	sources := slices.DeleteFunc(t.Lineage(first), func(r *catalog.Range) bool { return r == first || len(r.Segments) == 0 })
	if len(sources) == 0 {
		return nil
	}
	return &MovedKeys{Sources: sources, keys: first.KeyRange, bits: make([]byte, max(memory, 4<<10))}
}

// Add notes a record of one of the sources.
func (m *MovedKeys) Add(e *batch.Entry) {
	if at := keyspace.PositionOf(e.Key); !e.Tombstone && m.keys.Contains(at) {
		m.bits[uint64(at)/8%uint64(len(m.bits))] |= 1 << (at % 8)
	}
}

func (m *MovedKeys) has(key []byte) bool {
	at := keyspace.PositionOf(key)
	return m != nil && m.bits[uint64(at)/8%uint64(len(m.bits))]&(1<<(at%8)) != 0
}
