package balancer

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// weightOf returns the weight of a range. It leaves out the requests while some nodes do, because those nodes would seem less loaded
// than they are.
func (b *Balancer) weightOf(l planner.Load) uint64 {
	if !b.cfg.Topics.Level().Has(feature.RequestLoad) {
		l.Requests = 0
	}
	return l.Weight()
}
