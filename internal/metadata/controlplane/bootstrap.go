package controlplane

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
)

// Bootstrap writes state as the initial catalog of a store that has none, and returns once it is durable.
func Bootstrap(store *storage.Store, clock func() time.Time, state *catalog.State) error {
	if len(logSegments(store)) > 0 {
		return errors.New("the store already has a catalog")
	}
	s := &shards{catalog: catalog.NewCatalog(state)}
	d, err := OpenDriver(store, Config{
		Clock: clock, Groups: []multiraft.GroupID{Root}, Voters: []ident.StoreID{store.Identity()},
		Machine: s.machine,
	})
	if err != nil {
		return err
	}
	d.Close()
	return d.Err()
}
