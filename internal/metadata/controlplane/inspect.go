package controlplane

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Inspect reads a store's catalog offline and returns the root vnode's state. It applies every command in the
// log, committed or not, and does not modify the store. It fails if the store is missing a vnode.
func Inspect(store *storage.Store) (*catalog.State, error) {
	_, h, err := (&Driver{store: store}).newest()
	if err != nil {
		return nil, err
	}
	if h == nil || h.groups[Root] == nil {
		return nil, status.New(status.InvalidArgument, "this data directory has no catalog")
	}
	s := &shards{catalog: catalog.NewCatalog(catalog.New())}
	there := map[multiraft.GroupID]bool{Root: true}
	for _, id := range slices.Sorted(maps.Keys(h.groups)) { // parents first
		g, m := h.groups[id], s.machine(id)
		if there[id] = g.Meta.Index > 0; !there[id] {
			continue
		}
		if err := newReplica(id, g.Self, m).restore(g.Meta, g.payload); err != nil {
			return nil, err
		}
		for i := range g.Entries {
			if command, ok := multiraft.CommandOf(&g.Entries[i]); ok {
				answer, err := m.Apply(command)
				if err != nil {
					return nil, err
				}
				there[answer.(applied).fork()] = true
			}
		}
	}
	for _, v := range s.catalog.Vnodes() {
		if !there[GroupOf(v.Vnode())] {
			return nil, status.New(status.InvalidArgument, "this data directory does not contain catalog vnode %d: use the data directory of another node", v.Vnode())
		}
	}
	return s.catalog.Root(), nil
}
