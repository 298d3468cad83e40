package health

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// addLimitsReached adds the limits at which this node has turned clients away to its usage, once all nodes can read them.
func (um *UsageMeter) addLimitsReached(u *quirev1.NodeUsage) {
	if um.cfg.Members.Level().Has(feature.LimitsReached) {
		u.LimitsReached = um.cfg.Metrics.LimitsReached()
	}
}

// canCompact reports whether a topic can be given compact=true.
func (rp *Reporter) canCompact() bool { return rp.cfg.Members.Level().Has(feature.Compaction) }
