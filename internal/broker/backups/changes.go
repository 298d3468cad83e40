package backups

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// changeTracker follows the changes that a recovery manifest must contain. With it, an idle cluster writes no
// manifests. It is not safe for concurrent use.
type changeTracker struct {
	control *controlplane.Control
	writes  *topics.WriteWatcher
	// version, owner and access describe the catalog at the last poll.
	version       controlplane.Version
	owner, access ident.Incarnation

	// changed is set by every poll that finds a change. The caller clears it.
	changed bool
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
	c.changed = c.changed || !complete || len(written) > 0 || !delta.Empty() || owner != c.owner || access != c.access
}

// reset assumes that everything has changed.
func (c *changeTracker) reset() { c.changed = true }
