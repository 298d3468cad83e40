package statestore

import (
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Each state store has a side store for the bulk data of its queues: their dead letters and schedules. It has the same
// replicas and the same leader, so a queue depends on one node only. It is a range of its own, so that its keys do not slow
// down the failover of the state store. The common leader is a matter of availability, and nothing relies on it for safety.

var sideStores = sync.OnceValue(func() []string { return numbered("_quire.side") })

// SideStore returns the name of the side store that belongs to the state store with the given number. Opening it creates
// it.
func SideStore(number int) string { return sideStores()[number] }

// RecordStores returns the names of all stores whose keys start with a QueuePrefix, or with its OverflowKey. The caller must
// not modify the result.
func RecordStores() []string { return recordStores() }

var recordStores = sync.OnceValue(func() []string { return slices.Clip(slices.Concat([]string{Dead, Schedule}, sideStores())) })

// AllStores returns the names of the state stores, followed by RecordStores.
func AllStores() []string { return slices.Concat(StateTopics(), RecordStores()) }

// IsPaired reports whether a topic is a state store or a side store.
func IsPaired(name catalog.Name) bool {
	return name.IsInternal() && (slices.Contains(StateTopics(), name.Short()) || slices.Contains(sideStores(), name.Short()))
}

// StateStoreOf returns the state store to which a side store belongs. It returns false for any other topic.
func StateStoreOf(c *catalog.Catalog, side catalog.Name) (*catalog.Topic, bool) {
	if !side.IsInternal() {
		return nil, false
	}
	number := slices.Index(sideStores(), side.Short())
	if number < 0 {
		return nil, false
	}
	return c.Lookup(CatalogName(StateTopics()[number]))
}
