package erasure

import (
	"bytes"
	"maps"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// candidates follows the catalog for the topics whose segments can hold deleted records. Plain logs cost it nothing.
type candidates struct {
	mu      sync.Mutex
	version controlplane.Version
	topics  map[ident.TopicID]*catalog.Topic
	// removals is set if a topic may have been deleted or trimmed since takeRemovals.
	removals bool
}

// list returns the current candidates, or only the state stores among them, sorted by ID.
func (c *candidates) list(control *controlplane.Control, storesOnly bool) []*catalog.Topic {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(control)
	return slices.DeleteFunc(slices.SortedFunc(maps.Values(c.topics), byID), func(t *catalog.Topic) bool {
		return storesOnly && (!t.Name.IsInternal() || !t.Type.Compacts())
	})
}

func byID(a, b *catalog.Topic) int { return bytes.Compare(a.ID[:], b.ID[:]) }

// takeRemovals reports whether a topic may have been deleted or trimmed since the last call.
func (c *candidates) takeRemovals(control *controlplane.Control) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(control)
	removals := c.removals
	c.removals = false
	return removals
}

func (c *candidates) update(control *controlplane.Control) {
	delta := control.ChangesSince(c.version)
	if c.version = delta.Version; delta.All {
		c.topics, c.removals = map[ident.TopicID]*catalog.Topic{}, true // a restored catalog may not remember its deletions
	}
	for _, id := range delta.Deleted {
		delete(c.topics, id)
		c.removals = true
	}
	for _, t := range delta.Topics {
		floors := floorSum(t)
		if old := c.topics[t.ID]; floors > 0 && (old == nil || floorSum(old) != floors) {
			c.removals = true
		}
		if t.Type.Compacts() || t.HoldsRedisStreams() || floors > 0 {
			c.topics[t.ID] = t
		} else {
			delete(c.topics, t.ID)
		}
	}
}

// floorSum returns a number that every trim of a topic raises. It is zero if the topic was never trimmed.
func floorSum(t *catalog.Topic) (sum ident.Offset) {
	for _, cr := range t.Ranges {
		sum += cr.Floor.Offset
	}
	return sum
}

// unitsOf returns the ranges whose leaders are responsible for erasing a candidate's records. Each active range of a cache or
// counter erases its own. The first one acts for a whole log.
func unitsOf(t *catalog.Topic) (units []*catalog.Range) {
	if !t.Type.Compacts() {
		return []*catalog.Range{t.Route(0)}
	}
	for _, cr := range t.Ranges {
		if !cr.Sealed() {
			units = append(units, cr)
		}
	}
	return units
}
