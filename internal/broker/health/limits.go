package health

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (um *UsageMeter) addLimitsReached(u *quirev1.NodeUsage) {
	if um.cfg.Members.Level().Has(feature.LimitsReached) {
		u.LimitsReached = um.cfg.Metrics.LimitsReached()
	}
}

// limitProblems returns a problem for each limit at which a node has just turned clients away.
func (s *ClusterStatus) limitProblems() (all []*problem) {
	for _, u := range s.Usage {
		for _, name := range u.LimitsReached {
			if l, ok := metrics.ExplainLimit(name); ok {
				all = append(all, &problem{Kind: "limit_reached", Node: u.Node, Summary: subjectOf(u) + " " + l.Effect, Cause: l.Cause, Remedy: l.Remedy})
			}
		}
	}
	return all
}
