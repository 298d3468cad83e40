package coordinator

import "github.com/quirelog/quire/internal/base/feature"

// requireHistory returns not_supported unless all nodes record the history of their groups and queues.
func (c *Coordinator) requireHistory() error {
	return c.b.Level().Require(feature.ReaderHistory, "the history of groups and queues")
}
