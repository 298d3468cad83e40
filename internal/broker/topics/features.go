package topics

import (
	"github.com/quirelog/quire/internal/base/feature"
)

// Level returns the highest feature level that all nodes support. Features of higher levels must not be stored
// or sent to other nodes. A single-node broker has the latest level.
func (b *Manager) Level() feature.Level { return b.members.Level() }

// RequireFeature returns not_supported unless all nodes support f. what names the rejected operation in the message.
func (b *Manager) RequireFeature(f feature.Feature, what string) error {
	return b.Level().Require(f, what)
}
