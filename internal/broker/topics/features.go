package topics

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// Level returns the highest feature level that all nodes support. Features of higher levels must not be stored
// or sent to other nodes. A single-node broker has the latest level.
func (b *Manager) Level() feature.Level { return b.members.Level() }

// RequireFeature returns not_supported unless all nodes support f. what names the rejected operation in the message.
func (b *Manager) RequireFeature(f feature.Feature, what string) error {
	return b.Level().Require(f, what)
}

// hasPinned reports whether the nodes that lack f are locked out of the cluster.
func (b *Manager) hasPinned(f feature.Feature) (pinned bool) {
	b.control.View(func(c *catalog.Catalog) { pinned = c.Root().PinnedLevel().Has(f) })
	return pinned
}

// pinFeature locks the nodes that lack f out of the cluster for good. what names the feature in an error.
func (b *Manager) pinFeature(ctx context.Context, f feature.Feature, what string) error {
	if b.hasPinned(f) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	_, err := b.Propose(ctx, catalog.PinLevel{Level: f.Level()})
	if err != nil && status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied {
		// The outcome of PinLevel is unknown, but the request that needs it has certainly had no effect.
		return status.New(status.Unavailable, "cannot enable %s in the catalog: %s", what, err.Error())
	}
	return err
}
