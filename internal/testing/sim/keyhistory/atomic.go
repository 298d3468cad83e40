package keyhistory

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Group is a list of writes that must take effect together. If Version is not zero, the writes are conditional on Key
// having that version.
type Group struct {
	Writes  []*Change
	Key     string
	Version keyindex.Version
}

// CheckGroup returns an error unless the log has none of a group's writes, or has all of them in consecutive records
// at a point where the group's condition held.
func (h *History) CheckGroup(g *Group) error {
	var versions []keyindex.Version
	for _, c := range g.Writes {
		if i := slices.IndexFunc(h.keys[c.Key], func(v Value) bool { return v.change == c }); i >= 0 {
			versions = append(versions, h.keys[c.Key][i].Version)
		}
	}
	if len(versions) == 0 {
		return nil
	}
	first, id := versions[0], g.Writes[0].ID
	for i := range g.Writes {
		if i == len(versions) || versions[i] != (keyindex.Version{Epoch: first.Epoch, Offset: first.Offset + ident.Offset(i)}) {
			return fmt.Errorf("K7: the %d writes of atomic group %d have the versions %v", len(g.Writes), id, versions)
		}
	}
	for _, v := range h.keys[g.Key] {
		if v.Version.Compare(g.Version) > 0 && v.Version.Compare(first) < 0 {
			return fmt.Errorf("K7: atomic group %d depends on version %v of %s, but follows version %v", id, g.Version, g.Key, v.Version)
		}
	}
	return nil
}
