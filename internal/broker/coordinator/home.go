package coordinator

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
)

// Home is where this broker sends the requests of a group or queue.
type Home struct {
	// Remote is the coordinator's store, or zero if this broker is the coordinator.
	Remote ident.StoreID
	// Sharded is set for a queue with several coordinators. Remote is then zero.
	Sharded bool
}

// HomeOf returns the coordinator of a group or queue from this broker's caches, without blocking. ok is false until
// a request has looked it up.
func (c *Coordinator) HomeOf(kind directory.Kind, topic ident.TopicID, name string) (h Home, ok bool) {
	key := append(directory.PrefixOf(kind, topic), name...)
	if kind == directory.Queue && c.queues.RouteOf(key) != nil {
		return Home{Sharded: true}, true
	}
	number, hinted := c.dir.Hint(key)
	store := c.dir.Opened(number)
	if store == nil {
		return Home{}, false
	}
	h.Remote = store.Home(key)
	return h, hinted || h.Remote.IsZero() // the directory's leader needs no hint; see needsLookup
}
