package clusterops

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Takeover completes the promotion of a standby, which starts as one node. It is safe for concurrent use.
type Takeover struct {
	cfg Config
	// needed is a majority of this node's join list.
	needed int
}

// NewTakeover returns the Takeover of a node with the given join list.
func NewTakeover(cfg Config, join []string) *Takeover { return &Takeover{cfg, len(join)/2 + 1} }

// Ready returns an error while a promoted cluster has so few nodes that its writes would lack replicas.
func (t *Takeover) Ready() error {
	if t.needed == 1 || !t.cfg.Control.Site().AwaitsNodes {
		return nil
	}
	return status.New(status.Unavailable, "the promoted cluster needs %d nodes and has %d: start the others with empty data directories",
		t.needed, len(t.members()))
}

func (t *Takeover) members() []*catalog.Node {
	return slices.DeleteFunc(t.cfg.Control.Nodes(), func(n *catalog.Node) bool { return n.Lost })
}

// Run restores the deferred settings as nodes join. It returns once nothing waits for nodes, which is at once in most clusters.
func (t *Takeover) Run(ctx context.Context) {
	for waiting := t.cfg.Control.Topics(); ctx.Err() == nil; tasks.Pause(ctx, t.cfg.Interval) {
		if waiting = t.stillDeferred(waiting); len(waiting) == 0 && !t.cfg.Control.Site().AwaitsNodes {
			return
		}
		if !t.cfg.Control.Root().Leading() || t.cfg.Topics.ReadOnly() {
			continue
		}
		if err := t.step(ctx, waiting); err != nil && ctx.Err() == nil && !errors.Is(err, catalog.ErrConflict) {
			t.cfg.Log.Warn("failed to restore the settings that were waiting for nodes", "err", err)
		}
	}
}

// stillDeferred returns the current entries of those topics that have deferred settings.
func (t *Takeover) stillDeferred(topics []*catalog.Topic) (left []*catalog.Topic) {
	t.cfg.Control.View(func(c *catalog.Catalog) {
		for _, old := range topics {
			if now, ok := c.Topic(old.ID); ok && now.Deferred != (catalog.Deferred{}) {
				left = append(left, now)
			}
		}
	})
	return left
}

// step restores the settings first, so that the first writes of a ready cluster have them.
func (t *Takeover) step(ctx context.Context, waiting []*catalog.Topic) error {
	nodes := t.members()
	for _, topic := range waiting {
		// An operator may have made changes that rule out the old values.
		if s := topic.DueSettings(nodes); s != topic.Settings && s.Check() == nil && s.CheckFor(topic.Type) == nil {
			cmd := catalog.AlterTopic{Topic: topic.ID, Version: topic.Version, Token: ident.NewIncarnation(), Settings: s}
			if _, err := t.cfg.Topics.Propose(ctx, cmd); err != nil {
				return err
			}
		}
	}
	site := t.cfg.Control.Site()
	if !site.AwaitsNodes || max(len(nodes), 1) < t.needed {
		return nil
	}
	site.AwaitsNodes = false
	_, err := t.cfg.Topics.PutSite(ctx, site)
	return err
}
