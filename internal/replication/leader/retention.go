package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// SnapshotHolders returns the active ranges that must write a snapshot of their producer state (see
// HasSnapshot) before the given range's last sealed segment is deleted. That segment may hold the only copy of
// their producer state. Descendant ranges with sealed segments of their own are omitted, because those segments
// contain a snapshot.
func (r *Leader) SnapshotHolders(t *catalog.Topic, cr *catalog.Range) (list []*catalog.Range) {
	if r.breaks(ruleKeepState) {
		return nil
	}
	// Visit each descendant range only once: after a split followed by a merge, it is reachable by several
	// paths.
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
