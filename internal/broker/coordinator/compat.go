package coordinator

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire"
)

// requireHistory returns not_supported unless all nodes record the history of their groups and queues.
func (c *Coordinator) requireHistory() error {
	return c.b.Level().Require(feature.ReaderHistory, "the history of groups and queues")
}

// requireListing returns not_supported if an older coordinator would ignore some fields of a listing, and list other jobs.
func (c *Coordinator) requireListing(m wire.Message) error {
	traits := wire.TraitsOf(m)
	return c.b.Level().Require(traits.Feature, traits.FeatureName)
}
