package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// SegmentsBefore returns the number of sealed segments of a range that end at or before the given offset.
func SegmentsBefore(cr *catalog.Range, to ident.Offset) (n int) {
	for n < len(cr.Segments) && cr.Segments[n].End <= to {
		n++
	}
	return n
}

// SnapshotHolders returns the active ranges that must have a producer snapshot in their open segment (see
// HasSnapshot) before the last sealed segment of cr is trimmed. That segment may hold the only copy of their
// producer state. Descendants with sealed segments of their own already have a snapshot there.
func (r *Leader) SnapshotHolders(t *catalog.Topic, cr *catalog.Range) (list []*catalog.Range) {
	if r.breaks(ruleKeepState) {
		return nil
	}
	// After a split and a merge, a descendant is reachable by several paths.
	seen := map[ident.RangeID]bool{}
	var look func(*catalog.Range)
	look = func(cr *catalog.Range) {
		for _, id := range cr.Children {
			child, ok := t.Range(id)
			if ok && !seen[id] && len(child.Segments) == 0 && child.Start == 0 {
				seen[id] = true
				look(child)
			}
		}
		if !cr.Sealed() {
			list = append(list, cr)
		}
	}
	look(cr)
	return list
}
