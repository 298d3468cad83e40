package node

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// changeTracker follows the changes that a recovery manifest must contain. With it, an idle cluster writes no
// manifests, and a manifest does not wake the ranges of idle topics. It is not safe for concurrent use.
type changeTracker struct {
	control *controlplane.Control
	writes  *topics.WriteWatcher
	// version, owner and access describe the catalog at the last poll.
	version       controlplane.Version
	owner, access ident.Incarnation

	// changed is set by every poll that finds a change. The caller clears it.
	changed bool
	// ends holds the committed ends of the open segments of topics that have not changed since the ends were read.
	ends map[ident.TopicID]map[ident.SegmentID]ident.Offset
}

// poll takes note of all changes that were acknowledged before the call. The caller must have synced the catalog.
func (c *changeTracker) poll(ctx context.Context) {
	written, complete := c.writes.Poll(ctx)
	delta := c.control.ChangesSince(c.version)
	owner, access := c.owner, c.access
	c.control.ViewRoot(func(s *catalog.State) {
		c.owner = s.Bucket().Owner
		_, c.access = s.Access()
	})
	c.version = delta.Version
	if !complete || delta.All {
		c.reset()
		return
	}
	written = append(written, delta.Deleted...)
	for _, t := range delta.Topics {
		written = append(written, t.ID)
	}
	for _, id := range written {
		delete(c.ends, id)
	}
	c.changed = c.changed || len(written) > 0 || owner != c.owner || access != c.access
}

// reset assumes that everything has changed.
func (c *changeTracker) reset() { c.changed, c.ends = true, nil }

// setEnd records the committed end of an open segment, which the caller has read since the last poll.
func (c *changeTracker) setEnd(topic ident.TopicID, segment ident.SegmentID, end ident.Offset) {
	if c.ends == nil {
		c.ends = map[ident.TopicID]map[ident.SegmentID]ident.Offset{}
	}
	if c.ends[topic] == nil {
		c.ends[topic] = map[ident.SegmentID]ident.Offset{}
	}
	c.ends[topic][segment] = end
}
