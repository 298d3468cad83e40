package replica

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// KnownRanges returns the ranges that have a Driver or a promise, in no particular order and with duplicates. It can include
// deleted ranges: a delayed message loads a range again, and a restart loads promises that were dropped only from memory.
func (h *Host) KnownRanges() []ident.RangeID {
	var ids []ident.RangeID
	for _, r := range h.all() {
		ids = append(ids, r.id)
	}
	h.promises.mu.Lock()
	defer h.promises.mu.Unlock()
	return slices.AppendSeq(ids, maps.Keys(h.promises.epochs))
}

// CompactPromises rewrites the stored promises if most of them are superseded or belong to dropped ranges.
func (h *Host) CompactPromises() error { return h.promises.compact() }
