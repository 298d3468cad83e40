package topics

import (
	"github.com/quirelog/quire/status"
)

// Level returns the highest feature level that all nodes support. Features of higher levels must not be stored
// or sent to other nodes. A single-node broker has the latest level.
func (b *Manager) Level() int { return b.members.Level() }

// RequireFeatureLevel returns not_supported unless all nodes support the given level. The string argument names
// the feature in the error message.
func (b *Manager) RequireFeatureLevel(level int, what string) error {
	if b.Level() >= level {
		return nil
	}
	return status.New(status.NotSupported,
		"%s requires a newer version on all nodes: finish the upgrade, see `quire cluster nodes`", what)
}
