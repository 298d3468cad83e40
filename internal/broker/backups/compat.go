package backups

import "github.com/quirelog/quire/internal/base/feature"

// allowsPulse reports whether all nodes know the pulse object.
func (c *Config) allowsPulse() bool { return c.Topics.Level().Has(feature.ReadOnly) }
