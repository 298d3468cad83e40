package backups

import (
	"slices"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Without a cut, a backup must copy the state stores after the directory, and before the delayed records, the dead letters and the
// ordinary topics. Otherwise a restored group or queue could skip records. The client of release 7867cce requests the
// first knownStateStores stores by name, copies every topic of each response, and finally copies the remaining topics
// in the order of their names. It therefore gets the later stores with the last one that it knows, and not in the list.
const knownStateStores = 8

// laterStateStores returns the names of the state stores that older clients do not request.
func laterStateStores() []string { return statestore.StateTopics()[knownStateStores:] }

// unlistedStores returns the names of the stores to leave out of the list of all topics, because the client gets them with another one.
func unlistedStores(q *quirev1.BackupCatalogRequest, c *catalog.Catalog) []string {
	switch {
	case !q.TakesCuts && hasSideStores(c):
		return statestore.AllStores() // see Session
	case !q.AllStateStores:
		return laterStateStores()
	}
	return nil
}

func isOneOf(stores []string, name catalog.Name) bool {
	return name.IsInternal() && slices.Contains(stores, name.Short())
}

// requestedTopics returns the topics with which to respond to a request for the named topic.
func requestedTopics(q *quirev1.BackupCatalogRequest, name catalog.Name) []catalog.Name {
	names := []catalog.Name{name}
	if !q.AllStateStores && name == statestore.CatalogName(statestore.StateTopics()[knownStateStores-1]) {
		for _, store := range laterStateStores() {
			names = append(names, statestore.CatalogName(store))
		}
	}
	return names
}
